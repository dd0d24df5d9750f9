# The replacement for Debian's package etcd-server. It has no rpm, because its paths are Debian's.
name: metastore-etcd
version: ${VERSION}
release: ${PACKAGE_RELEASE}
arch: all
section: database
maintainer: MetaStore <root@localhost>
license: Apache-2.0
description: |-
  MetaStore instead of etcd-server
  This package contains the program and the service with the name etcd. They
  read /etc/default/etcd and keep their data in /var/lib/etcd, as those of the
  package etcd-server.

  It takes over the data of etcd when it starts: see docs/migration.md in
  /usr/share/doc/metastore.

depends:
  - metastore (>= ${DEB_VERSION})
  - passwd
provides: [etcd-server (= 3.7.5)]
conflicts: [etcd-server]
replaces: [etcd-server]

contents:
  - { src: metastore, dst: /usr/bin/etcd, type: symlink }
  - { src: release/deploy/systemd/etcd.service, dst: /lib/systemd/system/etcd.service }
  # The scripts restore the unit from this copy if dpkg deletes it together with etcd-server.
  - { src: release/deploy/systemd/etcd.service, dst: /usr/lib/metastore-etcd/etcd.service }
  - { src: release/deploy/packages/reject-purge, dst: /usr/lib/metastore-etcd/reject-purge }
  # As a configuration file, it would outlast the script that it names.
  - { src: release/deploy/packages/reject-purge.conf, dst: /etc/apt/apt.conf.d/50metastore-etcd }
  - { src: release/deploy/packages/copyright, dst: /usr/share/doc/metastore-etcd/copyright }

scripts:
  preinstall: etcd.preinstall
  postinstall: etcd.postinstall
  preremove: etcd.preremove
  postremove: etcd.postremove
