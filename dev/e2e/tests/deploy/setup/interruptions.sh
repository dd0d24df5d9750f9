# shellcheck shell=bash
# Each command is killed at each change of a file and repeated, and runs twice at once.

machines 1

# RESET and CHECK are functions.
kill_and_repeat() { # RESET CHECK WORDS…
    local call count kills=0
    for call in mkdir fchown write fsync rename unlink unlinkat; do
        for count in {1..100}; do
            "$1"
            on 1 strace -o /dev/null -e "inject=?$call:signal=KILL:when=$count" metastore setup "${@:3}" >/dev/null && break
            kills=$((kills + 1))
            metastore setup "${@:3}" >/dev/null
            "$2"
        done
    done
    ((kills > 5))

    "$1"
    metastore setup "${@:3}" >/dev/null &
    metastore setup "${@:3}" >/dev/null
    wait $!
    "$2"
}

fits_key() { [[ $(openssl x509 -in "$1.crt" -noout -pubkey) = "$(openssl pkey -in "$1.key" -pubout)" ]]; }
is_signed() { fits_key "$1/client" && openssl verify -CAfile "$1/ca.crt" "$1/client.crt"; }

without_directory() { rm -rf ~/prod; }
has_directory() { is_signed ~/prod/clients/root && contains "$(<~/prod/data.key)" <~/prod/m1.member; }
kill_and_repeat without_directory has_directory cluster ~/prod m1=10.0.0.1

without_member() { rm -rf "$TOP"/1/{etc/metastore/{pki,data.key,metastore.yaml},var/lib/metastore/data}; }
has_member() { metastore config check --config-file /etc/metastore/metastore.yaml; }
kill_and_repeat without_member has_member install ~/prod/m1.member --no-start

install_on 1
without_client() { rm -rf ~/prod/clients/shop; }
has_client() { as ~/prod/clients/shop put /shop/a 1; }
kill_and_repeat without_client has_client client ~/prod shop --prefix /shop/ --password

cp -a ~/prod ~/saved
unrevoked() { rm -rf ~/prod && cp -a ~/saved ~/prod; }
is_revoked() {
    install_on 1 m1 --directory ~/trial --no-start
    rejects revoked openssl verify -crl_check -CRLfile ~/trial/pki/revoked.crl -CAfile ~/saved/clients/shop/{ca,client}.crt
    rm -r ~/trial
}
kill_and_repeat unrevoked is_revoked revoke ~/prod shop
