TEST_PACKAGES += e2fsprogs util-linux mount
