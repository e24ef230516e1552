# `make docs` builds the man pages, so this suite runs as `make docs-check`.
OWN_TARGET += docs
.PHONY: docs-check
docs-check: all
	@$(RUN) $(call job,docs)
TEST_PACKAGES += iproute2 util-linux mount openssl python3-yaml age
docs_LONG_NEEDS = deps-packaging
# `packaging` may run at the same time, and apt locks the directory of its downloads.
docs_COMMAND = PACKAGING_CACHE=$(or $(PACKAGING_CACHE),$(HOME)/.cache/etcd-c-test)/docs $(docs_DIR)/run
