SHIM_C += $(scenario_DIR)/counts.c

# The suite `sanitized` repeats scenarios.
SUITES += sanitized
sanitized_COMMAND = $(scenario_DIR)/sanitized
# The short form runs the server under ASan and UBSan; the long form also under TSan.
sanitized_NEEDS = asan-programs asan-planted
sanitized_LONG_NEEDS = tsan-server

# Some cases of `cluster`, which the long run sanitizes as a whole.
sanitized_MORE_JOBS = $(if $(filter cluster,$(SANITIZED_SUITES)),,\
    $(foreach c,catch-up: serving: peer.port: learners:,\
        sanitized="CASE='$(subst ., ,$(c))' $(ASAN_ENV) $(cluster_DIR)/run"))
