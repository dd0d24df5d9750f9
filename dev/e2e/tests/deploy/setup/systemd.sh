# shellcheck shell=bash
# Each machine is a bare Debian in which systemd boots. $PACKED is what `pack` has made.

runc() { command runc --root "$TOP/runc" "$@"; }
container_of() { echo "metastore-test-$(basename "$TOP" | tr -d .)-$1"; }

create() {
    local root=$TOP/$1 layer=$TOP/layers/$1
    mkdir -p "$layer"/{upper,work}
    mount -t overlay overlay -o "lowerdir=$PACKED/rootfs,upperdir=$layer/upper,workdir=$layer/work" "$root"

    sed "s|\"rootfs\"|\"$root\"|; s|\"mounts\": \[|&{\"destination\":\"$TOP\",\"source\":\"$TOP\",\"options\":[\"bind\"]},|" \
        "$PACKED/config.json" >"$layer/config.json"
    runc run --detach --bundle "$layer" --pid-file "$layer/pid" "$(container_of "$1")" </dev/null &>"$layer/boot"
    PIDS[$1]=$(<"$layer/pid")

    eventually enter "$1" systemctl is-active multi-user.target
}

enter() { nsenter --target "${PIDS[$1]}" --all env PATH=/usr/sbin:/usr/bin:/sbin:/bin "${@:2}"; }

# The packages of this release lie in the directory in which the manual's command runs.
apt() { enter "$CURRENT" sh -ec "cd /packages; apt-get --yes $*"; }
upgrade() { enter "$1" sh -ec 'apt-get --yes install /other/metastore_*.deb'; }

program_of() { echo "$TOP/$1/usr/bin/metastore"; }
log_of() { enter "$1" journalctl --unit=metastore --output=cat; }

remove() {
    runc delete --force "$(container_of "$1")"
    umount --lazy "$TOP/$1"
    rm -rf "$TOP/layers/$1"
}
