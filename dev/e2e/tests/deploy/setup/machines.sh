# shellcheck shell=bash
# Machines 1 to 6, at 10.0.0.N and fd00::N, with their files in $TOP/N. The shell types on one of
# them, and shares its home with all. Its own network is that of the applications.
set -euxo pipefail
TOP=$PWD
trap 'end_machines' EXIT
chmod 755 "$TOP"
export HOME=$TOP/home PATH=$TOP/bin:$PATH
unset "${!ETCD@}" "${!XDG_@}"
mkdir home homes bin app vault
declare -A PIDS
CURRENT=1

# These define create, enter, apt, upgrade, program_of, log_of and remove.
# shellcheck source=/dev/null
. "$HERE/$KIND.sh"
# shellcheck source=/dev/null
. "$HERE/../packages/checks.sh"

{ echo '127.0.0.1 localhost' && printf '10.0.0.%s db%s.example.com\n' 1 1 2 2 3 3 4 4; } >hosts
mount --bind hosts /etc/hosts

ip link set lo up
ip link add switch type bridge
ip address add 10.0.0.100/24 dev switch
ip address add fd00::100/64 dev switch nodad
ip link set switch up

rejects() { { if "${@:2}"; then exit 1; fi; } 2>&1 | contains "$1"; }
has_logged() { log_of "$1" | contains "$2"; }

boot() {
    mkdir "$TOP/$1" "$TOP/homes/$1"
    create "$1"
    cp /etc/hosts "$TOP/$1/etc"

    ip link add "port$1" type veth peer name eth0 address "02:00:00:00:00:0$1" netns "${PIDS[$1]}"
    ip link set "port$1" master switch up
    network_of "$1" link set lo up
    network_of "$1" address add "10.0.0.$1/24" dev eth0
    network_of "$1" address add "fd00::$1/64" dev eth0 nodad
    network_of "$1" link set eth0 up
}

network_of() { nsenter --target "${PIDS[$1]}" --net ip "${@:2}"; }
on() { enter "$1" env --chdir="$TOP/homes/$1" "${@:2}"; }

metastore() { on "$CURRENT" metastore "$@"; }
metastorectl() { on "$CURRENT" metastorectl --command-timeout=20s "$@"; }
ssh() { on "${1##*.}" "${@:2}"; }
scp() {
    local host=${3%:}
    case $host in
    10.*) cp -r "$2" "$TOP/homes/${host##*.}" ;;
    *) cp -r "$2" "$TOP/$host" ;;
    esac
}

follow_manual() { eval "$(<"$TOP/$1")"; }

# New machines with the package.
machines() {
    local number
    for number; do
        boot "$number"
        CURRENT=$number follow_manual package
    done
}

# The machine is gone at once, with its disk.
destroy() {
    ip link delete "port$1"
    remove "$1"
    rm -rf "${TOP:?}/$1" "$TOP/homes/$1"
    unset "PIDS[$1]"
}

end_machines() {
    local number
    set +ex
    for number in "${!PIDS[@]}"; do
        log_of "$number" | tail -n 15 >&2
        remove "$number"
    done
}

service() { on "$1" systemctl "${@:2}" metastore; }
restart() { service "$1" restart --no-block; }
install_on() { on "$1" metastore setup install "$HOME/prod/${2:-m$1}.member" "${@:3}"; }
is_healthy() { metastorectl endpoint health; }

lose_data() {
    service "$1" kill --signal=KILL
    service "$1" stop
    rm -r "$TOP/$1/var/lib/metastore/data"
}

# Runs metastorectl with the folder of a client.
# shellcheck disable=SC2016 # The inner shell expands it.
as() { sh -ec 'cd "$1"; shift; . ./env; exec "$0" "$@"' "$CTL" "$@"; }

# Writes keys as the application of the manual, and lists those that were acknowledged.
start_writer() {
    (
        set +x
        for number in {1..5000}; do
            [ ! -e "$TOP/enough" ] || exit 0
            as "$TOP/app/shop" put "/shop/$number" a &>/dev/null && echo "/shop/$number" >>"$TOP/acknowledged"
            sleep 0.2
        done
    ) &
    WRITER=$!
    eventually test -s "$TOP/acknowledged"
}

stop_writer() {
    touch "$TOP/enough"
    wait "$WRITER"
}

has_more_writes_than() { (($(wc -l <"$TOP/acknowledged") > $1)); }
writer_goes_on() { eventually has_more_writes_than $(($(wc -l <"$TOP/acknowledged") + 1)); }

has_all_writes() {
    cp "$TOP/acknowledged" "$TOP/due"
    metastorectl get --prefix /shop/ --keys-only >"$TOP/keys" && fails grep -vxFf "$TOP/keys" "$TOP/due"
}
