module etcd-in-c/test/e2e/security/tls/chains

// The version selects the defaults of crypto/x509, so it follows upstream's.
go 1.26
