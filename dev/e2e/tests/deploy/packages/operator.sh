# shellcheck shell=bash
# What the scripts of this directory share. They run only in the container, whose ports are its own.
set -euxo pipefail
trap 'journalctl --no-pager --lines=60 >&2' EXIT
cd /packages || exit
# shellcheck source=/dev/null
. /tests/checks.sh
export ETCDCTL_COMMAND_TIMEOUT=60s

apt() { apt-get --yes "$@"; }
# The database of rpm does not know what dpkg has installed.
rpm() { command rpm --nodeps "$@"; }
editor() { test -f "$1"; }
vi() { editor "$1"; }
follow_manual() { eval "$(<"/manual/$1")"; }

pid() { systemctl show --property=MainPID --value "$1"; }
is() { [[ $(systemctl is-active "$1") = "$2" ]]; }
has_logged() { journalctl --unit="$1" --output=cat | contains "$2"; }
write() { metastorectl put greeting hello "$@"; }
has_data() { [[ $(metastorectl get greeting --print-value-only "$@") = hello ]]; }

# An upgrade replaces the file, so a process from before it runs another one.
runs_installed_program() { [[ /proc/$(pid "$1")/exe -ef /usr/bin/metastore ]]; }

edit_unit() { # the service, its settings…
    mkdir -p "/etc/systemd/system/$1.service.d"
    printf '%s\n' '[Service]' "${@:2}" >"/etc/systemd/system/$1.service.d/override.conf"
    systemctl daemon-reload
}
