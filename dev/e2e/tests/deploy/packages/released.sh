# shellcheck shell=bash
# From the debs of the previous release, with both services, and back.

printf '%s\n' ETCD_{LISTEN,ADVERTISE}_CLIENT_URLS=http://127.0.0.2:2379 \
    ETCD_{LISTEN,INITIAL_ADVERTISE}_PEER_URLS=http://127.0.0.2:2380 ETCD_INITIAL_CLUSTER=m1=http://127.0.0.2:2380 >/etc/default/etcd
apt install /other/*.deb
echo 'max-leases: 5000' >>/etc/metastore/metastore.yaml
systemctl enable --now metastore
write
write --endpoints=127.0.0.2:2379

for release in /packages /other /packages; do
    before=$(sha256sum /usr/bin/metastore)
    apt install --allow-downgrades "$release"/*.deb
    test "$(sha256sum /usr/bin/metastore)" != "$before"
    for service in metastore etcd; do
        runs_installed_program "$service"
        systemctl is-enabled "$service"
    done
    contains max-leases </etc/metastore/metastore.yaml
    has_data
    has_data --endpoints=127.0.0.2:2379
done
systemctl reload metastore etcd

apt purge metastore metastore-etcd
test -z "$(find /etc/systemd /var/lib/systemd -name 'metastore.*' -o -name 'etcd.*')"
