# shellcheck shell=bash
# Runs the members m1 to m3 of $PROGRAM in the current directory, and reads their data.
#
# Their URLs are relative unix sockets, so a recorded cluster starts in any directory and needs no port.

declare -A processes=()
founders=(m1 m2 m3)
cluster_flags=()

fail() {
    echo "$*" >&2
    tail --lines=15 ./*.log >&2
    exit 1
}

eventually() {
    local deadline=$((SECONDS + 90))
    until "$@" >last.out 2>&1; do
        ((SECONDS < deadline)) || fail "timed out: $*: $(<last.out)"
        sleep 0.2
    done
}

start() { # name, further flags
    local name=$1 founder cluster=''
    for founder in "${founders[@]}"; do
        cluster+=,$founder=unix://$founder-peer:2380
    done

    "$PROGRAM" --name="$name" --data-dir="$name" --initial-cluster="${cluster#,}" \
        --{listen,initial-advertise}-peer-urls="unix://$name-peer:2380" \
        --{listen,advertise}-client-urls="unix://$name:2379" \
        --log-segment-bytes=1048576 --snapshot-log-bytes=1048576 \
        "${cluster_flags[@]}" "${@:2}" >>"$name.log" 2>&1 &
    processes[$name]=$!
}

# Creates the directory of a cluster of one.
restore() { # name, source, further flags
    "$PROGRAM" snapshot restore --data-dir="$1" --name="$1" --initial-cluster="$1=unix://$1-peer:2380" \
        --initial-advertise-peer-urls="unix://$1-peer:2380" --bump-revision=0 "${@:2}" >/dev/null
}

end_with() { # signal, names
    local name
    for name in "${@:2}"; do
        kill "-$1" "${processes[$name]}" 2>/dev/null || true
        wait "${processes[$name]}" 2>/dev/null || true
        unset "processes[$name]"
        rm -f "$name:2379" "$name-peer:2380"
    done
}

stop() {
    end_with TERM "$@"
}

crash() {
    end_with KILL "$@"
}

crash_all() {
    crash "${!processes[@]}"
}

ctl() { # name, arguments
    env -i "$CTL" --endpoints="unix://$1:2379" --dial-timeout=30s --command-timeout=30s "${@:2}"
}

# The file `single` marks the first release, which has neither clusters nor users.
as_root() {
    if [[ -e single ]]; then
        ctl "$@"
    else
        ctl "$1" --user=root:example "${@:2}"
    fi
}

as_tenant() {
    ctl "$1" --keyspace=shop --user=root:of-shop "${@:2}"
}

serves() {
    as_root "$1" get --dial-timeout=2s --command-timeout=2s last
}

# Prints what clients can read in a keyspace. The arguments are a function above and a member.
contents() {
    {
        "$@" get --from-key '' --write-out=fields
        "$@" get often --rev=10 --write-out=fields
        "$@" endpoint hashkv --write-out=fields
    } | grep -vE '^"(ClusterID|MemberID|RaftTerm|Endpoint)"'

    "$@" get often --rev=8 2>&1 | grep -o 'has been compacted' || true
    "$@" lease list
    "$@" lease timetolive --keys "$("$@" lease list | tail -n 1)" | sed 's/remaining([0-9]*s)//'
    [[ -e single ]] && return

    "$@" user list
    "$@" user get alice --detail
    "$@" --user=alice:example get key1
    "$@" --user=alice:example get often 2>&1 | grep -o 'permission denied' || true
}
