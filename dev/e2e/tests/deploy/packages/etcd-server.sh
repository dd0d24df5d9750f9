# shellcheck shell=bash
# From Debian's etcd-server to metastore-etcd, and back.

apt install /other/etcd-server_*.deb
printf '%s\n' ETCD_{LISTEN,ADVERTISE}_CLIENT_URLS=http://127.0.0.1:4001 >>/etc/default/etcd
export ETCDCTL_ENDPOINTS=127.0.0.1:4001
systemctl restart etcd

# The package metastore leaves a real etcd alone.
before=$(pid etcd)
apt install ./metastore_*.deb
dpkg --install metastore_*.deb
test "$(pid etcd)" = "$before"
write

follow_manual etcd
runs_installed_program etcd
systemctl is-enabled etcd
has_data

# Packages that need etcd-server accept the replacement.
apt satisfy --no-remove 'etcd-server (>= 3.4)'

fails apt purge etcd-server 2>&1 | contains 'would delete /var/lib/etcd'
fails apt purge '?config-files' 2>&1 | contains 'would delete /var/lib/etcd'
systemctl restart etcd
has_data

apt purge metastore-etcd metastore | contains 'stays in /var/lib/etcd'
fails systemctl is-active etcd
fails stat /usr/bin/etcd
fails stat /etc/systemd/system/multi-user.target.wants/etcd.service
follow_manual etcd
has_data

# Once etcd-server is back, a purge of the replacement leaves its service alone.
systemctl stop etcd
mv /var/lib/etcd/default /var/lib/etcd/before
apt install /other/etcd-server_*.deb
apt purge metastore-etcd
systemctl is-enabled etcd
is etcd active

# dpkg alone replaces a package in one step. Debian 12 has the unit in /lib, and Debian 13 in /usr/lib.
dpkg-deb --raw-extract /other/etcd-server_*.deb /other/tree
for lib in lib usr/lib; do
    if [ ! -d "/other/tree/$lib/systemd" ]; then
        units=$(find /other/tree -type d -name systemd)
        mkdir -p "/other/tree/$lib"
        mv "$units" "/other/tree/$lib"
    fi
    dpkg-deb -Znone --build /other/tree /other/moved.deb
    dpkg --remove etcd-server
    rm -rf /var/lib/etcd/default
    dpkg --install /other/moved.deb
    write
    dpkg --install metastore_*.deb metastore-etcd_*.deb
    systemctl start etcd
    runs_installed_program etcd
    systemctl is-enabled etcd
    has_data

    systemctl stop etcd
    rm -r /var/lib/etcd/default
    dpkg --set-selections <<<'metastore-etcd deinstall'
    dpkg --install /other/moved.deb
    cmp {/other/tree,}/"$lib"/systemd/system/etcd.service
    test -z "$(dpkg-divert --list '*etcd*')"
    is etcd active
done
