# shellcheck shell=bash
# Machines 1 to 6, at 10.0.0.N and fd00::N. The shell works on one of them, and shares its home.
set -euxo pipefail
TOP=$PWD
trap 'tail -n 15 "$TOP"/*/log >&2 || true' EXIT
chmod 755 "$TOP"
export HOME=$TOP/home PATH=$TOP/bin:$PATH
unset "${!ETCD@}" "${!XDG_@}"
mkdir home bin app vault
declare -A HOLDERS
CURRENT=1

# The user metastore may lack the right to follow the path of the build.
touch bin/metastore
mount --bind "$PROGRAM" bin/metastore
ln -s metastore bin/metastorectl
cp "$HERE/systemctl" bin

ip link set lo up
ip link add switch type bridge
ip link set switch up

# `set -e` ignores a command after `!`.
fails() { ! "$@"; }
contains() { grep -- "$1" >&2; }
rejects() { { if "${@:2}"; then exit 1; fi; } 2>&1 | contains "$1"; }

eventually() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        ((SECONDS < deadline))
        sleep 0.2
    done
}

boot() {
    local root=$TOP/$1
    mkdir -p "$root"/{etc,lib,backups,run/systemd/system,home}
    cp -L /etc/{passwd,group,hosts,ld.so.cache} "$root/etc"
    cp -a /etc/alternatives "$root/etc"
    printf '10.0.0.%s db%s.example.com\n' 1 1 2 2 3 3 >>"$root/etc/hosts"

    # shellcheck disable=SC2016 # The inner shell expands it.
    unshare --net --mount sh -ec 'for at in etc var/lib var/backups run; do mount --bind "$0/${at#var/}" /$at; done
        touch /run/booted; exec sleep 1000' "$root" &
    HOLDERS[$1]=$!
    eventually test -e "$root/run/booted"

    ip link add "port$1" type veth peer name eth0 netns "${HOLDERS[$1]}"
    ip link set "port$1" master switch up
    on "$1" sh -ec "ip link set lo up; ip address add 10.0.0.$1/24 dev eth0
        ip address add fd00::$1/64 dev eth0 nodad; ip link set eth0 up"
}

on() { nsenter --target "${HOLDERS[$1]}" --net --mount --wd="$TOP/$1/home" env LOG="$TOP/$1/log" "${@:2}"; }

apt() {
    local etc=$TOP/$CURRENT/etc
    echo 'metastore:x:900:900::/var/lib/metastore:/bin/false' >>"$etc/passwd"
    echo 'metastore:x:900:' >>"$etc/group"
    install -D -m 644 "$CHECKOUT/deploy/systemd/metastore.yaml" "$etc/metastore/metastore.yaml"
    install -d -o 900 -g 900 -m 700 "$TOP/$CURRENT/lib/metastore"
}
metastore() { on "$CURRENT" metastore "$@"; }
metastorectl() { on "$CURRENT" metastorectl --command-timeout=20s "$@"; }
ssh() { on "${1##*.}" "${@:2}"; }
scp() {
    local host=${3%:}
    case $host in
    10.*) cp -r "$2" "$TOP/${host##*.}/home" ;;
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

destroy() {
    on "$1" systemctl kill
    ip link delete "port$1"
    kill "${HOLDERS[$1]}"
    rm -rf "${TOP:?}/$1"
}

install_on() { on "$1" metastore setup install "$HOME/prod/${2:-m$1}.member" "${@:3}"; }
is_healthy() { metastorectl endpoint health; }

# Runs metastorectl with the folder of a client.
# shellcheck disable=SC2016 # The inner shell expands it.
as() { on "$CURRENT" sh -ec 'cd "$0"; . ./env; exec metastorectl "$@"' "$@"; }
