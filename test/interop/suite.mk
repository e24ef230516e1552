# The long form of the watch model, and the request-by-request comparison with upstream.
LONG_PARTS += lockstep
lockstep_COMMAND = test/interop/lockstep/run

.PHONY: watch-model lockstep
watch-model: export EVENTS ?= 1000000
watch-model: all
	@CASE="watch model" LONG=1 $(SUITE_ENV) test/interop/run
lockstep: all
	@SEED=$(SEED) SEEDS=$(SEEDS) N=$(N) $(SUITE_ENV) $(lockstep_COMMAND) big
