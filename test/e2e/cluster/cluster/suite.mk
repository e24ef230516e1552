cluster_LONG_NEEDS = asan-server tsan-server failpoints-server
TEST_PACKAGES += iproute2 util-linux
