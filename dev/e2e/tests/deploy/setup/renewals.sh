# shellcheck shell=bash
# The cluster of the manual gets another package and other CAs, while an application writes.

machines 1 2 3
follow_manual setup
start_writer

: The package is upgraded.
starts_of() { log_of "$1" | grep -c 'ready to serve'; }
has_restarted() { (($(starts_of "$1") > $2)); }
for number in 1 2 3; do
    starts=$(starts_of "$number")
    upgrade "$number"
    eventually has_restarted "$number" "$starts"
    eventually is_healthy
done
writer_goes_on

: Another cluster directory supplies new CAs and certificates.
metastore setup cluster ~/next m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3
on 1 metastorectl use prod
for number in 1 2 3; do
    on "$number" metastore setup install ~/next/"m$number.member" --directory ~/"next-$number" --no-start
done

reloads_of() { log_of "$1" | grep -c 'use the changed TLS files' || true; }
has_reloaded() { (($(reloads_of "$1") > $2)); }
change_members() { # a command that gets the new files and the installed ones
    local number reloads
    for number in 1 2 3; do
        reloads=$(reloads_of "$number")
        "$1" ~/"next-$number/pki" "$TOP/$number/etc/metastore/pki"
        eventually has_reloaded "$number" "$reloads"
    done
}
add_authorities() { for name in clients members; do cat "$1/$name-ca.crt" >>"$2/$name-ca.crt"; done; }
replace_certificates() { cp "$1"/{server,peer}.{crt,key} "$2"; }
remove_authorities() { cp "$1"/{{clients,members}-ca.crt,revoked.crl} "$2"; }

: Both CAs are replaced in the three steps of the manual.
cp -r "$TOP/app/shop" "$TOP/app/former"
change_members add_authorities
for folder in "$TOP"/app/* ~/prod/clients/root; do cat ~/next/clients/root/ca.crt >>"$folder/ca.crt"; done

change_members replace_certificates
cp ~/next/clients/root/client.{crt,key} ~/prod/clients/root
metastorectl user delete --yes shop
metastorectl role delete --yes shop
metastore setup client ~/next shop --prefix /shop/
cp ~/next/clients/shop/client.{crt,key} "$TOP/app/shop"

change_members remove_authorities
eventually fails as "$TOP/app/former" get /shop/1
for number in 1 2 3; do
    service "$number" restart
    eventually is_healthy
done
writer_goes_on

: A broken file leaves the member serving, and is the first finding.
key=$TOP/2/etc/metastore/pki/server.key
finds_file() {
    local findings
    findings=$(metastorectl explain || true)
    [[ ${findings%%$'\n'*} = *'cannot load its changed TLS files'* ]]
}
: >"$key"
eventually finds_file
metastorectl --context prod --endpoints https://10.0.0.2:2379 put /shop/broken a
cp ~/next-2/pki/server.key "$key"
eventually fails finds_file

has_all_writes
