# shellcheck shell=bash
# The life of the deb, and then an installation without a package.

apt install ./metastore_*.deb ./symbols/metastore-dbgsym_*.deb
test -s /usr/lib/debug/usr/bin/metastore.debug
is metastore inactive
fails systemctl is-enabled metastore
follow_manual deb
write

test ! -e /bin/kill
before=$(pid metastore)
echo 'max-leases: 5000' >>/etc/metastore/metastore.yaml
systemctl reload metastore
eventually has_logged metastore max-leases
test "$(pid metastore)" = "$before"

apt install /other/metastore_*.deb
runs_installed_program metastore
contains max-leases </etc/metastore/metastore.yaml
has_data

# The operator forbids restarts. Then the member crashes.
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin /usr/sbin/policy-rc.d
before=$(pid metastore)
dpkg --install /other/metastore_*.deb
test "$(pid metastore)" = "$before"
rm /usr/sbin/policy-rc.d
kill -KILL "$before"
eventually runs_installed_program metastore
eventually has_data

systemctl stop metastore
dpkg --install /other/metastore_*.deb
is metastore inactive

# A removal leaves the service enabled.
systemctl start metastore
apt remove metastore
is metastore inactive
apt install ./metastore_*.deb
has_data

apt purge metastore | contains 'stays in /var/lib/metastore'
for path in /usr/bin/metastore /etc/metastore /etc/systemd/system/multi-user.target.wants/metastore.service; do
    fails stat "$path"
done

# This directory becomes a checkout after `make build`.
userdel metastore
tar --extract --strip-components=1 --file metastore-*.tar.gz
install -D metastore bin/metastore
follow_manual plain
has_data
