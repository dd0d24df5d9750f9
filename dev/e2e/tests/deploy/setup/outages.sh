# shellcheck shell=bash
# The cluster of the manual meets a firewall, wrong clocks, and the loss of most of its members.

machines 1 2 3

: A founder is late, and later behind a firewall. The others serve no empty cluster of their own.
firewall() { for port in sport dport; do network_of 3 rule "$1" ipproto tcp "$port" 2380 blackhole; done; }
metastore setup cluster ~/prod m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3
install_on 1
install_on 2
eventually has_logged 1 '10.0.0.3:2380'
firewall add
install_on 3
eventually has_logged 3 '10.0.0.1:2380'
fails metastorectl --command-timeout=2s put early 1
firewall delete
follow_manual setup
start_writer

: Two clocks show 1970 and 2100, and each of these members leads once.
set_clock() {
    printf '%s\n' "LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketime.so.1)" "FAKETIME=@$2-01-02 00:00:00" \
        FAKETIME_DONT_FAKE_MONOTONIC=1 >"$TOP/$1/etc/metastore/environment"
    restart "$1"
    eventually has_logged "$1" "$2-01-02T.*ready to serve"
}
lead() { eventually metastorectl move-leader "$(metastorectl member list | awk -F ', ' "/, m$1, / { print \$1 }")"; }
set_clock 2 1970
set_clock 3 2100
for number in 2 3; do
    lead "$number"
    writer_goes_on
    metastorectl --context prod --endpoints "https://10.0.0.$number:2379" put "/shop/at-$number" a
done
for number in 2 3; do
    rm "$TOP/$number/etc/metastore/environment"
    service "$number" restart
    eventually is_healthy
done

: A member loses its machine while the others are down. It waits for them, and founds no cluster.
service 2 stop
service 3 stop
destroy 1
machines 1
install_on 1
eventually has_logged 1 '10.0.0.2:2380'
fails metastorectl --command-timeout=2s get --consistency=s a
restart 2
restart 3
eventually is_healthy
writer_goes_on
has_all_writes

: Two members lose their data together. They cannot outvote the third, which recovers the cluster.
lead 1
service 2 kill --signal=STOP
service 3 kill --signal=STOP
for number in 2 3; do lose_data "$number"; done
for number in 2 3; do restart "$number"; done
eventually metastorectl recover --yes
eventually is_healthy
writer_goes_on
has_all_writes
rejects 'permission denied' as "$TOP/app/shop" put /other 1
