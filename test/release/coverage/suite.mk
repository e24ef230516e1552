# `make coverage` measures the gate's tests; the suite of this name only tests the measuring.
OWN_TARGET += coverage
coverage_COMMAND = COMPILE='$(COVERAGE_CFLAGS)' LINK='$(COVERAGE_LDFLAGS)' test/release/coverage/run

.PHONY: coverage
ifeq ($(COVERAGE),)
# The README's commands, which the suite `docs` runs, use the ordinary build.
coverage: deps
	+@$(SUBMAKE) -j$(JOBS) all
	+@$(SUBMAKE) -j$(JOBS) COVERAGE=1 CC=gcc WERROR= coverage
else
$(B)/libcore/%.o: CFLAGS_ALL += $(COVERAGE_CFLAGS)
$(B)/cmd/%.o: CFLAGS_ALL += $(COVERAGE_CFLAGS)
# Where a suite wants a program under ASan, it gets this build's.
ASAN_B := $(B)-address-undefined
# `packaging` makes builds of its own, and `sanitized` is about the sanitizers.
COVERED = $(filter $(PARTS),$(filter-out coverage packaging sanitized,$(CHECK_SUITES)))
ifeq ($(ONLY),sanitized)
# The same cases as under the sanitizers, in their short form, but with this build's programs.
COVERED = $(filter $(PARTS),$(filter $(E2E_SUITES) fuzz,$(CHECK_SUITES)))
COVERED_WORKLOAD = sanitized="CASE=asan: $(SUITE_ENV) $(sanitized_COMMAND)"
SUITE_ENV := SANITIZED=1 $(SUITE_ENV)
endif
COVERED_UNITS = $(if $(filter command,$(origin PARTS)),$(if $(M),$(unit_bins)),$(unit_bins))
COVERED_HELPERS = $(TEST_PROGRAMS) $(REPLAYS) $(sim_NEEDS)

# The lists are complete only when every suite.mk has been read, so a second make builds them.
coverage:
	+@$(SUBMAKE) all $(COVERED_UNITS) $(COVERED_HELPERS)
	@ln -sfn $(FLAVOUR) $(ASAN_B)
	@SHARED=$(CURDIR)/$(B)/no-golden-data test/release/coverage/measure $(if $(ADD),--add) $(B) \
	    $(BINS) $(COVERED_UNITS) $(filter-out %.so $(sim_NEEDS),$(COVERED_HELPERS)) -- \
	    test/run.py --jobs $(JOBS) --logs $(B)/logs --gate \
	    $(foreach s,$(COVERED),$(call job,$(s))) $(COVERED_WORKLOAD) $(COVERED_UNITS:%=unit=%)
endif
