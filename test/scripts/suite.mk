# This suite runs etcd-ctl under ASan and UBSan.
scripts_NEEDS = asan-ctl
TEST_PACKAGES += tmux
.PHONY: asan-ctl
asan-ctl: $(GEN_H)
	+@$(call flavour,$(ASAN_B)) SANITIZE=$(ASAN) $(ASAN_B)/bin/etcd-ctl
