# shellcheck shell=bash
# The cluster of the manual, from its first day to its restore. No acknowledged write may vanish.

machines 1 2 3
follow_manual setup
shop=$TOP/app/shop
pki=$TOP/1/etc/metastore/pki
start_writer

: The application reaches only its prefix, and no peer port.
as "$shop" put /shop/a 1
rejects 'permission denied' as "$shop" put /other 1
rejects 'permission denied' as "$shop" user list
ask() { curl -fsS --max-time 20 --cacert "$1" --cert "$shop/client.crt" --key "$shop/client.key" "$2"; }
ask "$shop/ca.crt" https://10.0.0.2:2379/version
fails ask "$pki/members-ca.crt" https://10.0.0.2:2380/version

: The gateway takes a client with a password.
metastore setup client ~/prod web --prefix /web/ --password
web=~/prod/clients/web
as "$web" put /web/a 1
curl -fsS --cacert "$web/ca.crt" --cert "$web/client.crt" --key "$web/client.key" \
    -d "{\"name\":\"web\",\"password\":\"$(<"$web/password")\"}" https://10.0.0.1:2379/v3/auth/authenticate | contains token

: Certificates pass strict checks at any date.
for seconds in 1 4102444800; do
    verify() { openssl verify -x509_strict -attime "$seconds" -crl_check -CRLfile "$pki/revoked.crl" -purpose "$1" -CAfile "$2" "$3"; }
    verify sslserver "$pki/clients-ca.crt" "$pki/server.crt"
    verify sslclient "$pki/members-ca.crt" "$pki/peer.crt"
    verify sslclient "$shop/ca.crt" "$shop/client.crt"
    fails verify sslclient "$pki/clients-ca.crt" "$pki/server.crt"
done

: Secrets stay where they belong.
[[ $(grep -o 'BEGIN PRIVATE KEY' ~/prod/m2.member | wc -l) = 2 ]]
[[ -z $(find ~/prod -perm /077) && -z $(find "$TOP/1/etc/metastore/" -type f -perm /027) ]]
for number in 1 2 3; do fails has_logged "$number" "$(<~/prod/data.key)"; done

: Each member loses first its data and later its machine.
# The budget for repairs covers only the first of so many losses.
is_repaired() { metastorectl repair allow "$1" --yes || true; metastorectl endpoint health --command-timeout=2s; }
for number in 1 2 3; do
    lose_data "$number"
    restart "$number"
    eventually is_repaired "m$number"
done
destroy 2
machines 2
install_on 2
eventually is_repaired m2

: A member is added, and another one is removed and revoked, and returns.
machines 4
metastore setup cluster ~/prod m1=10.0.0.1,m2=10.0.0.2,m4=10.0.0.4 >said
for number in 1 2 4; do install_on "$number"; done
eventually eval "$(grep 'member apply' said) --yes"
eventually is_healthy
eval "$(grep 'setup revoke' said)"
for number in 1 2 4; do install_on "$number"; done
as_m3() {
    local pki=$TOP/3/etc/metastore/pki
    nsenter --target "${PIDS[3]}" --net curl -fsS --max-time 20 --cacert "$pki/members-ca.crt" \
        --cert "$pki/peer.crt" --key "$pki/peer.key" https://10.0.0.1:2380/version
}
eventually fails as_m3
eventually has_logged 1 'was revoked'
restart 3
writer_goes_on
metastorectl member list | fails contains m3

: A revoked client is locked out.
cp -r "$web" "$TOP/app"
metastore setup revoke ~/prod web
for number in 1 2 4; do install_on "$number"; done
eventually fails as "$TOP/app/web" get /web/a

: Its successor inherits neither its rights nor its password.
metastore setup client ~/prod web --prefix /site/
as "$web" put /site/a 1
rejects 'permission denied' as "$web" get /web/a
fails as "$web" --user "web:$(<"$TOP/app/web/password")" get /site/a

: An installation keeps a rotated key and edited settings.
etc=$TOP/1/etc/metastore
key=$(openssl rand -hex 32)
sed -i "1i $key" "$etc/data.key"
echo 'quota-backend-bytes: 1GiB' >>"$etc/metastore.yaml"
eventually has_logged 1 'new encryption key'
install_on 1 | contains 'has a newer key'
echo "$key" >~/prod/data.key
metastore setup cluster ~/prod m1=10.0.0.1,m2=10.0.0.2,m4=10.0.0.4
[[ $(wc -l <~/prod/data.key) = 2 ]]
install_on 1 | fails contains Warning
contains 1GiB <"$etc/metastore.yaml"
service 1 restart
eventually is_healthy

: New machines restore from only the cluster directory and a backup.
writer_goes_on
stop_writer
eventually has_all_writes
revision=$(metastorectl get a -w fields | awk '/"Revision"/ { print $3 }')
eventually metastore snapshot restore /var/backups/metastore/m1 --encryption-key-file /etc/metastore/data.key \
    --revision "$revision" --data-dir trial --dry-run
cp -r "$TOP/1/var/backups/metastore/m1" ~/backup
for number in 1 2 3 4; do destroy "$number"; done

machines 4 5 6
export CURRENT=4
mkdir "$TOP/5/var/lib/metastore/data"
on 5 mount -t tmpfs disk /var/lib/metastore/data
follow_manual restore
eventually is_healthy
has_all_writes
as ~/prod/clients/shop put /shop/restored 1
rejects 'permission denied' as ~/prod/clients/shop put /other 1
install_on 4 m1 --from ~/backup | contains 'Restored nothing'
metastorectl get /shop/restored | contains restored
