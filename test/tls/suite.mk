TEST_PACKAGES += openssl
SHIM_C += test/tls/resolver.c
tls_NEEDS = asan-server
tls_LONG_NEEDS = tsan-server
