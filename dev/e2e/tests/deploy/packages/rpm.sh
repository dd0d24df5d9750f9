# shellcheck shell=bash
# The life of the rpm.

command rpm --query --requires --package ./metastore-*.rpm | contains useradd
follow_manual rpm
rpm --verify metastore
write

echo 'max-leases: 5000' >>/etc/metastore/metastore.yaml
before=$(pid metastore)
rpm --upgrade /other/metastore-*.rpm
test "$(pid metastore)" != "$before"
runs_installed_program metastore
systemctl is-enabled metastore
contains max-leases </etc/metastore/metastore.yaml
has_data

rpm --erase metastore | contains 'stays in /var/lib/metastore'
is metastore inactive
test ! -e /usr/bin/metastore
test ! -e /usr/share/doc/metastore
contains max-leases </etc/metastore/metastore.yaml.rpmsave

rpm --install ./metastore-*.rpm
is metastore inactive
fails systemctl is-enabled metastore
systemctl start metastore
has_data
