apiVersion: v2
name: metastore
description: A cluster of MetaStore, a strongly consistent key-value store with the API of etcd
type: application
version: 0.3.1
