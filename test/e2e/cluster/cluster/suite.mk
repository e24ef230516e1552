cluster_LONG_NEEDS = tsan-server failpoints-server asan-failpoints-server
TEST_PACKAGES += iproute2 util-linux
# For jetcd.
LONG_PACKAGES += default-jdk-headless maven
