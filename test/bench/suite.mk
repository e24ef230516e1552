# Benchmarks. `make check-long` runs them at tiny sizes, to show that they still work.
LONG_ONLY += bench
OWN_TARGET += bench
bench_COMMAND = test/bench/smoke

BENCHES := secure logins steady soak files costs json proxy replay v2 cluster cluster-soak faults store \
    kubernetes kubernetes-large kubernetes-apiserver pairs h2load shapes report
.PHONY: bench $(BENCHES:%=bench-%) bench-smoke
bench: all test-programs
	@$(SUITE_ENV) test/bench/run
	@$(SUITE_ENV) test/bench/secure
$(BENCHES:%=bench-%): bench-%: all test-programs
	@$(SUITE_ENV) test/bench/$*
bench-smoke: all test-programs
	@$(RUN_LONG) $(call job,bench)
TEST_PACKAGES += nghttp2-client nghttp2-server linux-perf
