# It needs root, FUSE and loop devices.
LONG_ONLY += power
LONG_PACKAGES += e2fsprogs btrfs-progs util-linux
