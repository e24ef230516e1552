TEST_PACKAGES += e2fsprogs util-linux mount
# For the long form.
TEST_PACKAGES += btrfs-progs
