# The package metastore, as a deb and as an rpm. scripts/release/package runs nfpm (https://nfpm.goreleaser.com) with this file.
name: metastore
version: ${VERSION}
release: ${PACKAGE_RELEASE}
arch: ${ARCHITECTURE}
section: database
maintainer: MetaStore <root@localhost>
license: Apache-2.0
description: |-
  strongly consistent key-value store with the API of etcd
  MetaStore keeps configuration, leases and locks of a distributed system on
  several machines. Clients of etcd, such as Kubernetes, work unchanged.

  The service does not start by itself: the first startup decides which members
  a cluster has. Edit /etc/metastore/metastore.yaml before.

# The data directory is not listed, so no package manager ever deletes it.
contents:
  - { src: release/metastore, dst: /usr/bin/metastore }
  - { src: release/metastorectl, dst: /usr/bin/metastorectl }
  - { dst: /etc/metastore, type: dir }
  - { src: release/deploy/systemd/metastore.yaml, dst: /etc/metastore/metastore.yaml, type: config|noreplace }
  - { src: release/deploy/systemd/metastore.service, dst: /lib/systemd/system/metastore.service, packager: deb }
  - { src: release/deploy/systemd/metastore.service, dst: /usr/lib/systemd/system/metastore.service, packager: rpm }
  - { src: manual, dst: /usr/share/doc/metastore, type: tree }
  - { src: release/deploy/packages/copyright, dst: /usr/share/doc/metastore/copyright, packager: deb }

scripts:
  preinstall: metastore.preinstall
  postinstall: metastore.postinstall
  preremove: metastore.preremove
  postremove: metastore.postremove

# The programs are static. Only the scripts need other packages.
overrides:
  deb:
    depends: [passwd]
  rpm:
    depends: [/bin/sh, /usr/sbin/useradd, coreutils]
rpm:
  # The name of the real machine would change the checksum.
  buildhost: localhost
