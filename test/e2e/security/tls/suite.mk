TEST_PACKAGES += openssl
# For the long form.
TEST_PACKAGES += patroni python3-etcd golang-cfssl
tls_NEEDS = asan-server
tls_LONG_NEEDS = tsan-server
