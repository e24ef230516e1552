module etcd-in-c/test/e2e/security/tls

go 1.19
