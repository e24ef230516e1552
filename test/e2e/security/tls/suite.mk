TEST_PACKAGES += openssl
LONG_PACKAGES += golang-cfssl
tls_LONG_NEEDS = tsan-server
