# The long form of the watch model, the request-by-request comparison with upstream, and upstream's
# own tests.
LONG_PARTS += lockstep upstream upstream-failpoints upstream-proxy upstream-robustness
FIRST_PARTS += upstream upstream-failpoints upstream-proxy upstream-robustness
# The robustness tests draw their faults without a seed. A release needs each scenario and each
# failpoint once.
SEARCH_PARTS += upstream-robustness-search
ALONE += upstream-robustness upstream-robustness-search
upstream_COMMAND = test/upstream/interop/upstream_part.py upstream
upstream-failpoints_COMMAND = test/upstream/interop/upstream_part.py upstream-failpoints
upstream-failpoints_NEEDS = failpoints-server
upstream-proxy_COMMAND = test/upstream/interop/upstream_part.py upstream-proxy
upstream-robustness_COMMAND = ROUNDS=1 test/upstream/interop/robustness.py
upstream-robustness_NEEDS = failpoints-server
upstream-robustness-search_COMMAND = test/upstream/interop/robustness.py
upstream-robustness-search_NEEDS = failpoints-server
lockstep_COMMAND = test/upstream/interop/lockstep/run

.PHONY: watch-model lockstep lockstep-concurrent
watch-model: export EVENTS ?= 1000000
watch-model: all
	@CASE="watch model" LONG=1 $(SUITE_ENV) test/upstream/interop/run
lockstep: all
	@SEED=$(SEED) SEEDS=$(SEEDS) N=$(N) $(SUITE_ENV) $(lockstep_COMMAND) big
lockstep-concurrent: all test-programs
	@$(SUITE_ENV) $(lockstep_COMMAND) concurrent
