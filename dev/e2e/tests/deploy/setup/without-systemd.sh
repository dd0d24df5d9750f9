# shellcheck shell=bash
# Each machine has only a network and system directories of its own. `setup install` gets
# --directory and --no-start, and a script stands in for whatever would start the member.

# The user metastore may lack the right to follow the path of the build.
touch bin/program
mount --bind "$PROGRAM" bin/program
cp "$HERE"/stand-ins/* bin
ln -s "$CTL" bin/metastorectl

create() {
    local root=$TOP/$1
    mkdir -p "$root"/{etc,var/{lib,backups},run}
    cp -L /etc/{passwd,group,ld.so.cache} "$root/etc"
    cp -a /etc/alternatives "$root/etc"

    # shellcheck disable=SC2016 # The inner shell expands it.
    unshare --net --mount sh -ec 'for at in etc var/lib var/backups run; do mount --bind "$0/$at" /$at; done
        touch /run/booted; exec sleep 2000' "$root" &
    PIDS[$1]=$!

    eventually test -e "$root/run/booted"
}

enter() { nsenter --target "${PIDS[$1]}" --net --mount "${@:2}"; }

apt() {
    local root=$TOP/$CURRENT
    echo 'metastore:x:900:900::/var/lib/metastore:/bin/false' >>"$root/etc/passwd"
    echo 'metastore:x:900:' >>"$root/etc/group"

    install -d -o 900 -g 900 "$root/var/lib/metastore"
    install -m 644 "$CHECKOUT/deploy/systemd/metastore.yaml" "$root/var/lib/metastore"
    ln -s ../var/lib/metastore "$root/etc/metastore"
}

upgrade() {
    rm -f "$TOP/$1/run/program"
    service "$1" restart
}

program_of() { echo "$TOP/$1/run/program"; }
log_of() { cat "$TOP/$1/run/log"; }

remove() {
    service "$1" kill
    kill "${PIDS[$1]}"
}
