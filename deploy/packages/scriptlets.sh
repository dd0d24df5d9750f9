#!/bin/sh
# What dpkg and rpm run when they install or remove a package. scripts/release/package appends a line such as
#
#   service=etcd; postinstall "$@"
#
# The service, its user and its directory in /var/lib have the same name. The first argument is a word from dpkg. From rpm, it
# is the number of versions that will be installed after the step.
set -e
service=

# The first member of a cluster is not ready until others are installed, so its installation waits only briefly.
START_SECONDS_MAX=10
# An upgrade waits for a member that was ready, so a rollout goes one by one. The member may have lost its quorum, though.
RESTART_SECONDS_MAX=60

# Since Debian 13, etcd-server has this file in /usr/lib, which is the same directory. dpkg takes the two names for two files. If it
# replaces one package with the other in a single step, it unpacks the new unit and then deletes it as the old one.
ETCD_UNIT=/lib/systemd/system/etcd.service

preinstall() {
    # dpkg calls postinstall in the same way for an upgrade and for an installation after a removal.
    if [ "$1" = install ] && has_systemd; then
        touch "/run/metastore-installs-$service"
    fi
}

postinstall() {
    end_diversion
    case $1 in abort-*) return ;; esac
    create_user
    if [ "$service" = etcd ]; then
        restore_unit
        replace_etcd_server
    fi
    has_systemd || return 0
    systemctl daemon-reload || true

    if [ -e "/run/metastore-installs-$service" ] && ! is_running "$service"; then
        # Only the operator enables metastore.service, because the first startup decides which members a cluster has.
        if systemctl --quiet is-enabled "$service.service"; then
            start_within "$START_SECONDS_MAX" start "$service"
        fi
    else
        restart_if_running "$service"
    fi
    rm -f "/run/metastore-installs-$service"

    # If metastore-etcd is part of this upgrade, its own script follows.
    if [ "$service" = metastore ] && etcd_runs_metastore && [ "$(deb_status metastore-etcd)" != unpacked ]; then
        restart_if_running etcd
    fi
}

preremove() {
    case $1 in remove | 0) ;; *) return 0 ;; esac
    if has_systemd && is_allowed stop "$service"; then
        systemctl stop "$service.service" || true
    fi
    # dpkg then deletes our unit under a name that does not exist, and keeps that of etcd-server.
    if [ "$service $2 $3" = "etcd in-favour etcd-server" ] && [ "$(unit_path)" = "$ETCD_UNIT" ]; then
        divert_unit --add
    fi
}

postremove() {
    end_diversion
    case $1 in remove | purge | 0) ;; *) return 0 ;; esac
    # If the unit exists, etcd-server is back, and the service and the directory belong to it.
    if [ "$1" != remove ] && [ ! -e "/lib/systemd/system/$service.service" ]; then
        if [ "$1" = purge ]; then
            deb-systemd-helper purge "$service.service" >/dev/null || true
        fi
        rm -f "/etc/systemd/system/multi-user.target.wants/$service.service"
        # The data may be the only copy, so only an empty directory is removed.
        if [ -d "/var/lib/$service" ] && ! rmdir "/var/lib/$service" 2>/dev/null; then
            echo "The data of MetaStore stays in /var/lib/$service. Remove it if nobody needs it."
        fi
    fi
    if has_systemd; then
        systemctl daemon-reload || true
    fi
}

create_user() {
    if ! id "$service" >/dev/null 2>&1; then
        groupadd --system --force "$service"
        useradd --system --gid "$service" --home-dir "/var/lib/$service" --shell /usr/sbin/nologin "$service"
    fi
    # An operator may run the service as another user, who then owns the directory.
    if [ ! -d "/var/lib/$service" ] || [ "$(stat -L -c %u "/var/lib/$service")" = 0 ]; then
        install -d -o "$service" -g "$(id -g "$service")" -m 700 "/var/lib/$service"
    fi
}

restore_unit() {
    [ -e "$(unit_path)" ] || install -D -p -m 644 /usr/lib/metastore-etcd/etcd.service "$(unit_path)"
}

end_diversion() {
    if [ "$service" = etcd ] && [ "$(unit_path)" = "$ETCD_UNIT.metastore" ]; then
        divert_unit --remove
    fi
}

divert_unit() { # --add or --remove
    # With that variable, the diversion would stay for the sake of an etcd-server of another architecture than "all".
    env -u DPKG_MAINTSCRIPT_ARCH \
        dpkg-divert --quiet --no-rename --package etcd-server --divert "$ETCD_UNIT.metastore" "$1" "$ETCD_UNIT"
}

# An operator may have diverted the unit, too.
unit_path() {
    dpkg-divert --truename "$ETCD_UNIT"
}

# Enables the service as etcd-server does: unless the operator has disabled it.
replace_etcd_server() {
    deb-systemd-helper unmask etcd.service >/dev/null || true
    if deb-systemd-helper --quiet was-enabled etcd.service; then
        deb-systemd-helper enable etcd.service >/dev/null || true
    else
        deb-systemd-helper update-state etcd.service >/dev/null || true
    fi
    if [ "$(deb_status etcd-server)" = config-files ]; then
        echo "Do not purge the package etcd-server: that would remove /var/lib/etcd with all data."
    fi
}

# The process decides. A real etcd may still run although its file is a link by now, and a restart would begin the takeover.
etcd_runs_metastore() {
    pid=$(systemctl show --property=MainPID --value etcd.service)
    # In a container, even root may lack the right to inspect a process.
    case $(readlink "/proc/$pid/exe" || deb_status metastore-etcd) in
    /usr/bin/metastore* | installed) return 0 ;;
    *) return 1 ;;
    esac
}

# A stopped member stays stopped: its operator may be restoring its data.
restart_if_running() {
    if systemctl --quiet is-active "$1.service"; then
        start_within "$RESTART_SECONDS_MAX" restart "$1"
    elif is_running "$1"; then
        start_within "$START_SECONDS_MAX" restart "$1"
    fi
}

# The timeout ends only the wait. systemd continues with the job.
start_within() { # seconds, start or restart, service
    is_allowed "$2" "$3" || return 0
    timeout --foreground "$1" systemctl "$2" "$3.service" || case $? in
    124) echo "$3.service is not ready yet. It may be waiting for other members: see journalctl -u $3" ;;
    *) echo "$3.service failed to start: see journalctl -u $3" ;;
    esac
}

is_running() {
    case $(systemctl is-active "$1.service") in
    active | activating | reloading) return 0 ;;
    *) return 1 ;;
    esac
}

# With this script, an operator of Debian forbids packages to start and stop services.
is_allowed() { # action, service
    [ ! -x /usr/sbin/policy-rc.d ] || /usr/sbin/policy-rc.d "$2.service" "$1" || [ $? -ne 101 ]
}

has_systemd() {
    [ -d /run/systemd/system ]
}

deb_status() {
    dpkg-query --show --showformat '${db:Status-Status}' "$1" 2>/dev/null
}
