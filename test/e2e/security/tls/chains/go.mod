module etcd-in-c/test/tls/chains

// The version selects the defaults of crypto/x509, so it follows upstream's.
go 1.26
