# shellcheck shell=bash
# Each mistake gets its remedy, and changes no file.

machines 1 2 3
fingerprint() { find ~ "$TOP"/[1-4]/{etc,var/lib/metastore,var/backups} -type f -exec sha256sum {} + -o -print | sort | sha256sum; }
mistake() {
    local before
    before=$(fingerprint)
    rejects "$@"
    [[ $(fingerprint) = "$before" ]]
}

mistake 'no address of a machine' metastore setup cluster ~/prod m1=10.0.0.256
mistake 'absolute path' metastore setup cluster ~/prod m1=10.0.0.1 --backup-store gs://bucket
mistake 'no cluster directory' metastore setup cluster ~/prod m1=10.0.0.1 --restore
mistake 'has other files' metastore setup cluster /etc m1=10.0.0.1

metastore setup cluster ~/other m1=10.0.0.1
metastore setup cluster ~/prod m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.33
head -c 2000 ~/prod/m1.member >~/cut
sed 's/"format": 1/"format": 2/' ~/prod/m1.member >~/newer
mistake 'no whole member file' metastore setup install ~/cut
mistake 'newer release' metastore setup install ~/newer
mistake 'no address of this machine' install_on 1 m2
mistake 'no address of this machine' install_on 3
mistake 'there is no user' install_on 1 m1 --owner nobody-at-all
mistake 'restore' install_on 1 m1 --from ~/nothing
mistake 'name one of' metastore setup revoke ~/prod nobody
mistake 'prefix is empty' metastore setup client ~/prod shop --prefix ''
mistake 'is a member' metastore setup client ~/prod m1 --prefix /

: The default member of the package has run.
restart 2
eventually service 2 is-active
service 2 stop
mistake 'data of another member' install_on 2
mv "$TOP/2/var/lib/metastore/data" "$TOP/2/var/lib/metastore/old"

: Two founders wait for the mistyped address of the third, until the list is corrected.
install_on 1
{ printf '\xef\xbb\xbf' && sed 's/$/\r/' ~/prod/m2.member; } | ssh 10.0.0.2 metastore setup install -
cp ~/prod/m1.member ~/outdated
metastore setup cluster ~/prod m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3
for number in 1 2 3; do install_on "$number"; done
eventually is_healthy

rejects 'still serves' metastore setup cluster ~/prod m1=10.0.0.1 --restore
metastorectl role add backup
rejects 'rights of its own' metastore setup client ~/prod backup --prefix /backup/

for number in 1 2 3; do service "$number" stop; done
mistake 'older than the installed' metastore setup install ~/outdated
mistake 'another cluster' metastore setup install ~/other/m1.member
openssl rand -hex 32 >"$TOP/2/etc/metastore/data.key"
mistake 'another encryption key' install_on 2
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=own -keyout ~/own.key -out "$TOP/3/etc/metastore/pki/members-ca.crt"
mistake 'lacks the CA' install_on 3

: A restore can be repeated, and starts no empty cluster.
machines 4
metastore setup cluster ~/other m1=10.0.0.4 --backup-store /root/backups
mistake 'another --backup-store' on 4 metastore setup install ~/other/m1.member
metastore setup cluster ~/other m1=10.0.0.4 --backup-store /var/backups/metastore --restore
token=$(grep '"token"' ~/other/m1.member)
metastore setup cluster ~/other m1=10.0.0.4 --restore
contains "$token" <~/other/m1.member
mistake 'is for a restore' on 4 metastore setup install ~/other/m1.member

: A later installation keeps the owner.
metastore setup cluster ~/third m1=10.0.0.4
on 4 metastore setup install ~/third/m1.member --directory ~/own --no-start --owner 900:900
metastore setup revoke ~/third root
on 4 metastore setup install ~/third/m1.member --directory ~/own --no-start
[[ $(stat -c %g:%a ~/own/pki/revoked.crl) = 900:640 ]]

: A directory of the same name leaves the context of the first one alone.
metastore setup cluster ~/copy/prod m1=10.0.0.4 | contains 'by the context prod-2'
metastore setup cluster ~/copy/prod m1=10.0.0.4 | contains 'by the context prod-2'
metastorectl use | contains "prod .*$HOME/prod/"
