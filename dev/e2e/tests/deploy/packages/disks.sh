# shellcheck shell=bash
# Files outside /var/lib/metastore, with RocksDB.

apt install ./metastore_*.deb
install -d -o metastore /srv/backups /usr/local/metastore
printf '%s\n' 'engine: rocksdb' 'backup-store: /srv/backups' >>/etc/metastore/metastore.yaml
follow_manual disks
write
test -n "$(ls /mnt/fast/metastore/wal)"
eventually grep greeting /var/log/metastore/audit.log
has_backup() { metastore snapshot list /srv/backups | contains ' 1 full'; }
eventually has_backup

# The hint names the remedy, and the remedy works.
edit_unit metastore ProtectSystem=strict
fails systemctl restart metastore
eventually has_logged metastore '/mnt/fast.*Read-only file system.*ReadWritePaths='
edit_unit metastore ProtectSystem=strict 'ReadWritePaths=/mnt/fast/metastore /srv/backups'
systemctl restart metastore
has_data

cp /etc/metastore/metastore.yaml /working.yaml
for setting in audit-log backup-store data-dir log-outputs; do
    path=/usr/local/metastore/$setting
    value=$path
    [[ $setting != log-outputs ]] || value=[$path]
    { grep -v "^$setting:" /working.yaml && echo "$setting: $value"; } >/etc/metastore/metastore.yaml
    [[ $setting != data-dir ]] || sed -i /^wal-dir:/d /etc/metastore/metastore.yaml
    systemctl restart --no-block metastore
    eventually has_logged metastore "$path.*Read-only file system.*ReadWritePaths="
done
