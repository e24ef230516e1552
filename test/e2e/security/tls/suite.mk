TEST_PACKAGES += openssl
# For the long form.
TEST_PACKAGES += golang-cfssl
tls_LONG_NEEDS = tsan-server
