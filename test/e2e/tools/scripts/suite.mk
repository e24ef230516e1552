# This suite runs etcd-ctl under ASan and UBSan.
scripts_NEEDS = asan-ctl
TEST_PACKAGES += tmux
