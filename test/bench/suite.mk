# Benchmarks. The long runs have them at tiny sizes, to show that they still work.
#
## make bench        measure; ETCD_PEER=PATH compares with another etcd
## make bench-guard  a dozen rows beside our last release, in ten minutes: all that a release needs
## make bench-report measure and rewrite the tables of doc/reference/performance.md; needs ETCD_PEER
## make bench-pairs  small differences from the release of ours that ETCD_PEER names
## make bench-kubernetes            pods, node leases and events at 1,000 writes per second
## make bench-kubernetes-rate       the highest lasting rate of such writes, with p99 under 100 ms
## make bench-kubernetes-large      an operator's jobs on three members with KUBE_GB=30 of pods
## make bench-kubernetes-apiserver  the writes through the kube-apiserver in KUBERNETES=DIR
## make bench-volumes compactions and other background work on emulated cloud volumes; needs root
## make bench-quiet  what an idle or quiet member writes to its device, and its size; needs root
## make bench-secure only the rows of `make bench` with mutual TLS and authentication
## make bench-logins put latency while 200 clients send wrong passwords
## make bench-steady how compaction, defragmentation and other big jobs affect puts and watchers
## make bench-files  the file tools beside those of the etcd that ETCD_PEER names
## make bench-moves  a new member, a backup and a restore beside ETCD_PEER, for three kinds of store
## make bench-commands      the CPU time of each command of the four tools, at two sizes
## make bench-costs  the memory that a key, a lease, a watcher and a connection take
## make bench-store  the size of the store with pods, a fragmented free list, a conversion, a scrub, a repair
## make bench-codec  an aged store of pods: its size, a restore, and lists; CODEC_PODS names the pods
## make bench-json   puts and gets through the JSON gateway
## make bench-h2load gRPC from a third-party client, h2load, on one and on three members
## make bench-v2     the v2 API beside Debian's etcd 3.4
## make bench-cluster       network delay, background jobs, plots and 10 million keys on a cluster
## make bench-cluster-soak  an hour of writes, compactions and leader changes on three members
## make bench-faults        failed writes, gaps and elections while one member is bad
## make bench-proxy  the CPU time and memory of grpc-proxy
## make bench-replay point-in-time recovery against the rate at which a cluster wrote
## make bench-soak   SOAK_S=3600 seconds of writes and compaction beside clients that do not read
## make bench-memory-soak   an hour of churn of every kind; memory must follow the data
## make bench-shapes some 160 shapes of work beside ETCD_PEER, worst first; BENCH_ROWS selects
## make bench-bystanders    what small clients notice of one heavy request; needs root
## make bench-smoke  all benchmarks at tiny sizes, to show that they still work

LONG_ONLY += bench
OWN_TARGET += bench
bench_COMMAND = test/bench/smoke

BENCHES := secure logins steady soak files costs json proxy replay v2 cluster cluster-soak faults store codec \
    kubernetes kubernetes-rate kubernetes-large kubernetes-apiserver memory-soak \
    commands moves pairs h2load shapes bystanders volumes quiet report
.PHONY: bench $(BENCHES:%=bench-%) bench-smoke
bench: all test-programs
	@$(SUITE_ENV) test/bench/run
	@$(SUITE_ENV) test/bench/secure
$(BENCHES:%=bench-%): bench-%: all test-programs
	@$(SUITE_ENV) test/bench/$*
.PHONY: bench-guard
bench-guard: all test-programs $(LAST_RELEASE)
	@$(SUITE_ENV) ETCD_PEER=$(LAST_RELEASE)/etcd-server test/bench/guard
bench-smoke: all test-programs
	@$(RUN_LONG) $(call job,bench)
LONG_PACKAGES += nghttp2-client nghttp2-server gnuplot-nox \
    $(if $(shell command -v perf),,$(if $(shell grep -sx ID=ubuntu /etc/os-release),linux-tools-generic,linux-perf))
