TEST_PACKAGES += e2fsprogs util-linux mount
LONG_PACKAGES += btrfs-progs
