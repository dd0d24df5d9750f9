# shellcheck shell=bash
# metastore-etcd on the first member of three. The service metastore plays the second machine.

cluster=m1=http://127.0.0.1:2380,m2=http://127.0.0.2:2380,m3=http://127.0.0.3:2380
cat >/etc/default/etcd <<END
ETCD_INITIAL_CLUSTER=$cluster
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://127.0.0.1:2380
END
edit_unit etcd TimeoutStartSec=1h 'ExecStartPre=/bin/sh -c "echo >>/var/lib/etcd/startups"'
has_started() { (($(wc -l </var/lib/etcd/startups) == $1)); }

apt install ./metastore_*.deb ./metastore-etcd_*.deb | contains 'etcd.service is not ready yet'
is etcd activating
systemctl is-enabled etcd

# An upgrade does not wait for the others either.
dpkg --install metastore_*.deb
eventually runs_installed_program etcd

sed -i "s/127.0.0.1/127.0.0.2/; s/^name:.*/name: m2/; s|^initial-cluster:.*|initial-cluster: $cluster|" /etc/metastore/metastore.yaml
systemctl start metastore etcd
write
systemctl reload etcd
has_started 2

# Each upgrade restarts the member once, with either package or with both.
dpkg --install metastore_*.deb
runs_installed_program metastore
runs_installed_program etcd
has_started 3
dpkg --install metastore_*.deb metastore-etcd_*.deb
runs_installed_program etcd
has_started 4
dpkg --install metastore-etcd_*.deb
has_started 5
eventually has_data

# The member is ready, but will find no quorum after its restart.
systemctl stop metastore
dpkg --install metastore_*.deb
runs_installed_program etcd
systemctl start metastore etcd
eventually has_data
