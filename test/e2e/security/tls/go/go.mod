module etcd-in-c/test/tls

go 1.19
