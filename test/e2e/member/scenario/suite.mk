SHIM_C += $(scenario_DIR)/counts.c

# The suite `sanitized` repeats scenarios.
SUITES += sanitized
sanitized_COMMAND = $(scenario_DIR)/sanitized
# The short form runs the server under ASan and UBSan; the long form also under TSan.
sanitized_NEEDS = asan-server
sanitized_LONG_NEEDS = tsan-server

# Other suites, or some of their cases, with the server under ASan and UBSan.
# The gate runs these three in that way only.
SANITIZED_SUITES := auth gateway v2
under_asan = sanitized="$(SUITE_ENV) SANITIZED_SERVER=$(CURDIR)/$(ASAN_B)/bin/etcd-server LONG= $(1)"
sanitized_MORE_JOBS = $(foreach s,$(SANITIZED_SUITES),$(call under_asan,$($(s)_DIR)/run)) \
    $(foreach c,catch-up: life: peer.port: learners:,$(call under_asan,CASE='$(subst ., ,$(c))' $(cluster_DIR)/run))
