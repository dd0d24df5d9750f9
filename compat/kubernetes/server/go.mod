// This module takes the place of etcd's server in Kubernetes' tests; see ../go.mod.
module metastore.local/kubernetes/server

go 1.27.0
