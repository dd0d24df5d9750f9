# shellcheck shell=bash
# A cluster directory that release 0.4.0 has written is copied, and the copies diverge.
#
# In `prod` of that release, the client web is revoked, and shop has the serial number 5. A lost
# copy has given the same number to billing.

machines 1
cp -r "$HERE"/release-0.4.0/* ~
cd ~ || exit

is_accepted() { curl -fsS --max-time 20 --cacert "$1/ca.crt" --cert "$1/client.crt" --key "$1/client.key" https://10.0.0.1:2379/version; }
client() { metastore setup client ~/"$1" "$2" --prefix "/$2/"; }
install_from() { metastore setup install ~/"$1"/m1.member; }
pki=$TOP/1/etc/metastore/pki

: Its member file, its clients and its revocation still work.
install_from prod
cp -r prod/clients/shop shop
client prod shop
cmp shop/client.crt prod/clients/shop/client.crt
as shop put /shop/a 1
fails is_accepted web

: Each copy gets a client, and revokes one. The member takes no revocation back.
cp -a prod copy
cp -a prod stale
client prod one
client copy two
client copy three
cp -r copy/clients/two two
metastore setup revoke ~/copy two | fails contains Warning
install_from copy
eventually fails is_accepted two
is_accepted prod/clients/one

cp -r prod/clients/one one
metastore setup revoke ~/prod one
rejects 'valid again' install_from prod

: A merge keeps both revocations, and brings the other clients and keys.
key=$(openssl rand -hex 32)
echo "$key" >copy/data.key
metastore setup merge ~/prod ~/copy | contains 'certificates of two'
[[ $(head -n 1 prod/data.key) = "$key" && $(wc -l <prod/data.key) = 2 ]]
cmp {copy,prod}/clients/three/client.crt
install_from prod | contains 'keeps its encryption key'
eventually fails is_accepted one
fails is_accepted two
fails is_accepted web
as prod/clients/three put /three/a 1

: A number that two clients share is reported.
metastore setup merge ~/prod ~/billing/client.crt
metastore setup revoke ~/prod billing | contains 'also revokes a certificate of shop'
install_from prod
eventually fails is_accepted billing

: A copy that misses revocations hands out no revoked folder, and learns them from the member.
rejects 'setup merge' client stale shop
rejects 'valid again' install_from stale
metastore setup merge ~/stale /etc/metastore/pki/revoked.crl
install_from stale
client stale shop
as stale/clients/shop put /shop/a 2

: A merge names a client that one copy has revoked, and another has renewed.
cp -a prod revoking
cp -a prod renewing
metastore setup revoke ~/revoking three
metastore setup revoke ~/renewing three
client renewing three
metastore setup merge ~/revoking ~/renewing | contains 'one copy has revoked three'

: It revokes a client that only the lost copy knew.
metastore setup merge ~/stale ~/copy/clients/three/client.crt
cp stale/cluster.json older.json
metastore setup revoke ~/stale three

: Neither an older cluster.json nor a folder that has returned takes that back.
cp older.json stale/cluster.json
cp -r copy/clients/three stale/clients
metastore setup cluster ~/stale m1=10.0.0.1
[[ ! -e stale/clients/three ]]
install_from stale
eventually fails is_accepted copy/clients/three

: The files of another cluster are not merged, and an installation keeps its list.
metastore setup cluster ~/other m1=10.0.0.1
metastore setup install ~/other/m1.member --directory ~/elsewhere --no-start
rejects 'different clusters' metastore setup merge ~/stale ~/other
rejects 'no revocation list' metastore setup merge ~/stale ~/elsewhere/pki/revoked.crl
cat elsewhere/pki/revoked.crl >>"$pki/revoked.crl"
install_from stale
[[ $(grep -c 'BEGIN X509 CRL' "$pki/revoked.crl") = 4 ]]

: A first installation keeps the keys and the revocations that it finds.
key=$(openssl rand -hex 32)
sed -i "1i $key" elsewhere/data.key
cp other/m1.member unrevoked.member
metastore setup revoke ~/other root
rm elsewhere/metastore.yaml
metastore setup install ~/other/m1.member --directory ~/elsewhere --no-start
[[ $(head -n 1 elsewhere/data.key) = "$key" ]]
rm elsewhere/metastore.yaml
rejects 'valid again' metastore setup install ~/unrevoked.member --directory ~/elsewhere --no-start

: No restore begins while a member runs that rejects the directory, or may run.
rejects 'still serves' metastore setup cluster ~/other m1=10.0.0.2 --restore --assume-stopped
metastore setup cluster ~/other m1=10.0.1.1
rejects 'may still run' metastore setup cluster ~/other m1=10.0.0.2 --restore
metastore setup cluster ~/other m1=10.0.0.1 --restore --assume-stopped

: Each restore skips further revisions, because it may have the backup of the one before.
contains '"restores_count": 1' <other/m1.member
sed -i 's/"restores_count": 1/"restores_count": 5/' other/m1.member
as stale/clients/root snapshot save ~/saved.db
metastore setup install ~/other/m1.member --directory ~/restored --no-start --from ~/saved.db |
    contains 'revision 50000000[0-9][0-9]'
