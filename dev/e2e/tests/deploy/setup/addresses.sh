# shellcheck shell=bash
# A cluster of one at a host name grows to three members. Another cluster has addresses of IPv6.

machines 1 2 3
metastore setup cluster ~/prod m1=db1.example.com
install_on 1
metastore setup client ~/prod shop --prefix /shop/
as ~/prod/clients/shop put /shop/a 1

metastore setup cluster ~/prod m1=db1.example.com,m2=db2.example.com,m3=10.0.0.3 >said
for number in 1 2 3; do install_on "$number"; done
eventually eval "$(grep 'member apply' said) --yes"
eventually is_healthy
as ~/prod/clients/shop get /shop/a | contains 1

machines 4 5
export CURRENT=4
metastore setup cluster ~/six 'm4=fd00::4,m5=[fd00::5]'
for number in 4 5; do on "$number" metastore setup install ~/six/"m$number.member"; done
metastore setup client ~/six shop --prefix /shop/
as ~/six/clients/shop put /shop/a 1

: Members form a cluster at the second addresses of their machines.
for number in 4 5; do destroy "$number"; done
machines 4 5
for number in 4 5; do network_of "$number" address add "10.0.0.1$number/24" dev eth0; done
metastore setup cluster ~/second m4=10.0.0.14,m5=10.0.0.15
for number in 4 5; do on "$number" metastore setup install ~/second/"m$number.member"; done
eventually is_healthy
