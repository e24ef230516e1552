# Tests and lint. Included by the top-level Makefile; doc/dev/testing.md explains the runs.
#
# A directory DIR below test/ with a program `run` that prints TAP is a suite, and the last part of
# DIR is its NAME. `make check` runs its short form, and the long runs add LONG=1 and a
# SEED. Each DIR/*.c becomes a program in $BUILD/DIR, linked with libcore, test/lib/*.c and
# DIR/lib/*.c. A suite that needs more says so in DIR/suite.mk:
#
#   NAME_NEEDS = TARGET...       built before it runs: asan-server, tsan-server, failpoints-server, ...
#   NAME_LONG_NEEDS = TARGET...  built before its long form runs
#   NAME_COMMAND = COMMAND       runs in place of DIR/run
#   TEST_PACKAGES += PACKAGE...  Debian packages; test/lib/foreign.py unpacks those with a service
#   NAME_MORE_JOBS = NAME="COMMAND"...  run beside it, in both forms
#   LONG_ONLY += NAME            the suite is no part of `make check`
#   LONG_PACKAGES += PACKAGE...  those that only the long runs need
#   LONG_PARTS += PART           one more part of the long runs, with a PART_COMMAND or PART_JOBS
#   SEARCH_PARTS += PART         such a part that `make check-release` leaves to `make search`
#   FIRST_PARTS += PART          in a long run, it starts before the others
#   ALONE += PART                in a long run, no other case runs beside one of its own
#   FILLERS += PART              but this one does, beside a part that is both first and alone
#   SHIM_C += FILE.c             built as FILE.so, for LD_PRELOAD
#   OWN_TARGET += NAME           suite.mk has the rule for `make NAME`
#
## make deps-long    install what the long runs, the fuzzers and the benchmarks need
## make golden       upstream's files for the part `golden`, from the programs in UPSTREAM=DIR
## make check-golden only that part of the gate
## make coverage     line coverage by module, from the gate's tests without golden data
## make coverage ONLY=sanitized  the same from those that the long run sanitizes
## make units-busy   the unit tests with threads, TIMES=50 times under ASan beside busy loops
## make lint-changed lint only the files that you changed
## make tidy M=wal   clang-tidy with its deep analysis over a module
## make docs-check   the manual's commands, links and quoted errors, and the help
## make drills       play 300 generated stories of operators' mishaps on real processes
## make fuzz S=60    run the fuzzers for S seconds in all
## make fuzz-network fuzz each parser that faces the network for 20 minutes, and print its coverage
## make mutants      show that the simulator finds each planted bug
## make watch-model  the watch model test with EVENTS=1000000 events
## make lockstep     the same requests to us and to upstream: ETCD_PEER=PATH [SEED=1 SEEDS=50 N=10000]
## make lockstep-concurrent  many clients at once, replayed on ETCD_PEER: [DURATION=30s MEMBERS=3 VIA=grpc]

# Our last release, 0.9.0. test/lib/released-data has the data of the earlier ones.
RELEASE_COMMIT := cb741a55
LAST_RELEASE := $(CURDIR)/build/releases/$(RELEASE_COMMIT)

TEST_PACKAGES := libcmocka-dev libjson-c-dev bats bats-support bats-assert clang-format clang-tidy \
    python3 python3-venv protobuf-compiler jq $(if $(shell command -v go),,golang-go) xz-utils procps binutils curl ca-certificates man-db \
    zsh fish systemd strace shellcheck git
LONG_PACKAGES := clang llvm

TEST_LIBS := $(shell $(PKG_CONFIG) --libs cmocka json-c 2>/dev/null)
# The gate links over 200 programs with the sanitizers' libraries, which takes GNU ld three minutes.
# Debian 12's mold is faster still, but can hang, or write a program that does not load.
LDFLAGS_ALL += $(if $(SANITIZE),$(if $(CROSS),,$(if $(shell command -v ld.gold),-fuse-ld=gold)))
# A fixed address saves a third of that time, and a fifth of each start of such a program.
LDFLAGS_ALL += $(if $(findstring address,$(SANITIZE)),-no-pie)
# Such code need not be relocatable, and ASan finds what the stack protector would.
CFLAGS_ALL += $(if $(findstring address,$(SANITIZE)),-fno-pie -fno-stack-protector)
# Nothing here needs the linker's plugin, and only the five programs need a build ID.
LDFLAGS_ALL += $(if $(filter gcc-address-undefined,$(FLAVOUR)),-fno-use-linker-plugin -Xlinker --build-id=none)
export PYTHONPATH := $(CURDIR)/test/lib
SUBMAKE = $(MAKE) --no-print-directory
SUITE_ENV = BIN=$(CURDIR)/$(B)/bin BUILD=$(CURDIR)/$(B)
ASAN := address,undefined
ASAN_B := build/$(notdir $(CC))-address-undefined
TSAN_B := build/$(notdir $(CC))-thread
ASAN_ENV = SANITIZED=1 BIN=$(CURDIR)/$(ASAN_B)/bin BUILD=$(CURDIR)/$(B)
$(if $(findstring address,$(SANITIZE)),$(BINS)): $(B)/test/lib/linked/traced.o

# These suites run all five programs under ASan and UBSan. In the long run, every end-to-end suite
# does. The cases that test/unsanitized lists run in a second job, with the ordinary programs.
E2E_SUITES := $(notdir $(patsubst %/run,%,$(wildcard test/e2e/*/*/run)))
SANITIZED_SUITES := $(if $(COVERAGE),,auth gateway v2 tls proxy)
LONG_RUNS := check-release search check-long
ifneq ($(filter $(LONG_RUNS:%=%-now),$(MAKECMDGOALS)),)
SANITIZED_SUITES := $(E2E_SUITES) stories
endif
UNSANITIZED_ROWS := $(shell awk '/^[a-z]/ {print $$1}' test/unsanitized)
needs = $($(1)_NEEDS) $(if $(filter $(1),$(SANITIZED_SUITES)),asan-programs)

# The argument of test/run.py that runs a suite or a part.
job = $(call jobs,$(1),$(1),) $($(1)_MORE_JOBS)
command = $(or $($(1)_COMMAND),$($(1)_DIR)/run)
# The jobs of the part $(1) that run the suite $(2) with the variables $(3).
jobs = $(if $(filter $(2),$(SANITIZED_SUITES)),$(1)="$(ASAN_ENV) $(3) $(call command,$(2))" \
    $(if $(filter $(2),$(UNSANITIZED_ROWS)),$(1)="SANITIZED=0 $(SUITE_ENV) $(3) $(call command,$(2))"),\
    $(1)="$(strip $(3) $(SUITE_ENV)) $(call command,$(2))")
suite_objects = $(patsubst %.c,$(B)/%.o,$(sort $(wildcard $($(1)_DIR)/lib/*.c)))
RUN = test/run.py --jobs $(JOBS) --logs build/logs
RUN_LONG = test/run.py --long
TIMED_BUILD = TIMEFORMAT="build: %0R s, %0U s user, %0S s system"; time

# ---- unit tests ---------------------------------------------------------------------------------
UNIT_C   := $(sort $(wildcard test/unit/*/test_*.c))
UNITS    := $(UNIT_C:%.c=$(B)/%)
TESTLIB_C := $(sort $(wildcard test/lib/*.c))
TESTLIB_O := $(TESTLIB_C:%.c=$(B)/%.o)
# MODULE:OTHER for each module that MODULE needs, itself included, from the highest layer down.
CLOSURES := $(shell awk '/^[0-9]/ {order[++n]=$$2; need[$$2,$$2]=1; \
    for(k=n;k>0;k--) {o=order[k]; for(i=5;i<=NF;i++) if(need[$$i,o]) need[$$2,o]=1; \
    if(need[$$2,o]) print $$2":"o}}' libcore/LAYERS)
closure  = $(patsubst $(1):%,%,$(filter $(1):%,$(CLOSURES)))

# A unit test is linked with its module's own closure of LAYERS, so a forbidden edge fails to link.
define unit_rule
$(B)/test/unit/$(1)/%: $(B)/test/unit/$(1)/%.o $(TESTLIB_O) $(foreach m,$(call closure,$(1)),$(B)/lib/$(m).a)
	@$(CC) $(LDFLAGS_ALL) -o $$@ $$< $(TESTLIB_O) -Wl,--start-group $(foreach m,$(call closure,$(1)),$(B)/lib/$(m).a) -Wl,--end-group $(PKG_LIBS) $(TEST_LIBS)
endef
$(foreach m,$(MODULES),$(if $(wildcard test/unit/$(m)/test_*.c),$(eval $(call unit_rule,$(m)))))
$(UNIT_C:%.c=$(B)/%.o): CFLAGS_ALL += -Itest/lib
# A unit test takes longer to compile than to run. These flags save a quarter of that time. They cost
# UBSan's object-size check, but only in the test's own code: the library keeps its flags.
CHECKS_AS_CALLS := --param=asan-instrumentation-with-call-threshold=0
$(UNIT_C:%.c=build/gcc-address-undefined/%.o): CFLAGS_ALL += -O0 $(CHECKS_AS_CALLS)
# Leaving UBSan out of the test's own code saves more. The tests of these modules keep it, because
# they check inline functions. Undefined behaviour there fails them with SIGILL.
INLINE_TESTS := test/unit/base/% test/unit/os/% test/unit/pb/%
$(UNIT_C:%.c=build/gcc-address-undefined/%.o): CFLAGS_ALL += \
    $(if $(filter $(INLINE_TESTS),$<),-fsanitize-undefined-trap-on-error,-fno-sanitize=undefined)
# The ordinary build checks these sources for warnings, except the few lines only for sanitizers.
$(foreach d,cmd libcore,build/gcc-address-undefined/$(d)/%.o): CFLAGS_ALL += -w -ftrack-macro-expansion=0
# These modules have no long loops in the gate, and compile a third faster with more calls.
COLD_MODULES := audit backup cli client config discovery gateway health login offline otlp preflight \
    print proxy relay sandbox server storage tls tool trace v2
$(foreach d,cmd test/fuzz $(COLD_MODULES:%=libcore/%),build/gcc-address-undefined/$(d)/%.o): \
    CFLAGS_ALL += -fno-inline $(CHECKS_AS_CALLS)

unit_bins = $(filter %$(T:%=/%),$(if $(M),$(filter $(M:%=$(B)/test/unit/%/%),$(UNITS)),$(UNITS)))
.PHONY: unit units
units: $(unit_bins)
unit: units
	@test/run.py $(foreach t,$(unit_bins),unit=$(t))

# Tests that start threads, and the client's, also run under ThreadSanitizer.
THREADED := $(sort $(shell grep -lE 'pthread.h|os/thread.h|os/actor.h' $(UNIT_C) /dev/null) \
    $(wildcard test/unit/client/test_*.c))
TSAN_UNITS := $(THREADED:%.c=$(TSAN_B)/%)
ASAN_UNITS := $(UNIT_C:%.c=$(ASAN_B)/%)
# An allocator that steps aside for ASan is tested in the ordinary build too.
PLAIN_UNITS := $(patsubst %.c,$(B)/%,$(shell grep -l '!POISON_ON' $(UNIT_C) /dev/null))

# These modules also start threads for tests that have none of their own.
BUSY_C := $(sort $(THREADED) $(wildcard $(patsubst %,test/unit/%/test_*.c,login net peer server v2)))
TIMES ?= 50
.PHONY: units-busy
units-busy: asan-busy
	@trap 'kill $$(jobs -p)' EXIT; for _ in {0..$(JOBS)}; do while :; do :; done & done; \
	    for _ in {1..$(TIMES)}; do test/run.py --jobs $(JOBS) $(asan-busy_FILES:%=unit=%) || exit; done

# ---- other flavours -----------------------------------------------------------------------------
# Two makes must not build one flavour at the same time, so each holds a lock on its directory.
flavour = mkdir -p $(1) && flock $(1) $(SUBMAKE)
# The target asan-NAME builds the files in asan-NAME_FILES; asan-gate those that `make check` needs.
ASAN_TARGETS := asan-programs asan-planted asan-server asan-ctl asan-units asan-busy asan-replays \
    asan-llhttp asan-nghttp2 asan-gate
asan-programs_FILES = $(PROGRAMS:%=$(ASAN_B)/bin/%)
asan-planted_FILES = $(ASAN_B)/test/lib/programs/planted
asan-server_FILES = $(ASAN_B)/bin/etcd-server
asan-ctl_FILES = $(ASAN_B)/bin/etcd-ctl
asan-units_FILES = $(ASAN_UNITS)
asan-busy_FILES = $(patsubst %.c,$(ASAN_B)/%,$(if $(M),$(filter $(M:%=test/unit/%/%),$(BUSY_C)),$(BUSY_C)))
asan-replays_FILES = $(FUZZ_C:%.c=$(ASAN_B)/%)
asan-gate_FILES = $(foreach t,$(sort $(filter $(ASAN_TARGETS),$(CHECK_NEEDS))),$($(t)_FILES))
.PHONY: $(ASAN_TARGETS) tsan-server tsan-units failpoints-server asan-failpoints-server clang-units
$(ASAN_TARGETS): $(GEN_H)
	+@$(call flavour,$(ASAN_B)) --silent SANITIZE=$(ASAN) $($@_FILES)
tsan-server: $(GEN_H)
	+@$(call flavour,$(TSAN_B)) SANITIZE=thread $(TSAN_B)/bin/etcd-server
tsan-units: $(GEN_H)
	+@$(call flavour,$(TSAN_B)) SANITIZE=thread $(TSAN_UNITS)
failpoints-server: $(GEN_H)
	+@$(SUBMAKE) FAILPOINTS=1 build/$(notdir $(CC))-failpoints/bin/etcd-server
asan-failpoints-server: $(GEN_H)
	+@$(SUBMAKE) SANITIZE=$(ASAN) FAILPOINTS=1 $(ASAN_B)-failpoints/bin/etcd-server
clang-units: $(GEN_H)
	+@$(SUBMAKE) CC=clang all units

# ---- suites -------------------------------------------------------------------------------------
SUITE_DIRS := $(patsubst %/run,%,$(sort $(wildcard $(addsuffix /*/run,test test/e2e/* test/upstream test/release))))
SUITES := $(notdir $(SUITE_DIRS))
$(foreach d,$(SUITE_DIRS),$(eval $(notdir $(d))_DIR := $(d)))
SHIM_C := $(patsubst %,test/lib/programs/%.c,baddisk cores iotrace resolver slowsync)
include $(wildcard $(SUITE_DIRS:%=%/suite.mk))

PROGRAM_C := $(filter-out $(SHIM_C) test/fuzz/%,$(sort $(wildcard $(SUITE_DIRS:%=%/*.c) test/lib/programs/*.c)))
TEST_PROGRAMS := $(PROGRAM_C:%.c=$(B)/%) $(SHIM_C:%.c=$(B)/%.so)
.PHONY: test-programs
test-programs: $(TEST_PROGRAMS)
$(PROGRAM_C:%.c=$(B)/%): $(B)/%: $(B)/%.o $(TESTLIB_O) $(B)/libcore.a
	@$(CC) $(LDFLAGS_ALL) -o $@ $(filter %.o,$^) $(B)/libcore.a $(PKG_LIBS) $(TEST_LIBS)
$(SHIM_C:%.c=$(B)/%.so): $(B)/%.so: %.c
	@mkdir -p $(@D)
	@$(CC) -std=c17 $(OPT) $(WARN) $(WERROR) $(DEFS) -fPIC -shared -o $@ $< -ldl -pthread

$(B)/test/lib/programs/%.o: CFLAGS_ALL += -Itest/lib
TEST_PACKAGES += libfuse3-dev
$(B)/test/lib/programs/volume: TEST_LIBS += -lfuse3
define directory_rule
$(B)/$(1)/%.o: CFLAGS_ALL += -Itest/lib -I$(1) -I$(1)/lib
$(patsubst %.c,$(B)/%,$(filter $(1)/%,$(PROGRAM_C))): $(call suite_objects,$(notdir $(1)))
endef
$(foreach d,$(SUITE_DIRS),$(eval $(call directory_rule,$(d))))

define suite_rule
ifeq ($(filter $(1),$(OWN_TARGET)),)
.PHONY: $(1)
$(1): all test-programs $(call needs,$(1))
	@test/run.py $(call job,$(1))
endif
endef
$(foreach s,$(SUITES),$(eval $(call suite_rule,$(s))))

# ---- lint ---------------------------------------------------------------------------------------
RUFF := build/tools/bin/ruff
# PyPI's clang-tidy lacks the compiler's own headers. Those of the sanitizers have their own package.
TEST_PACKAGES += libclang-rt-dev
TIDY_FLAGS := -std=c17 $(DEFS) -Ilibcore -isystem $(GEN) $(PKG_CFLAGS) \
    $(addprefix -idirafter,$(lastword $(wildcard /usr/lib*/clang/*/include /usr/lib/llvm-*/lib/clang/*/include)))
LINT_ENV = RUFF=$(CURDIR)/$(RUFF) TIDY_FLAGS='$(TIDY_FLAGS)'
LINT_NEEDS = $(MODULES:%=$(B)/lib/%.a) $(RUFF)
LINT_C = PKG_CFLAGS='$(PKG_CFLAGS)' test/lint/lint.py
LINT_JOBS = lint="$(LINT_C) --objects $(B) --except $(SLOW_CHECKS)" lint=test/lint/suites.py \
    lint=test/lint/sentences.py \
    lint="$(LINT_ENV) test/lint/new.py --added columns ruff mypy shellcheck gofmt" \
    lint="$(LINT_ENV) test/lint/new.py columns ruff mypy gofmt moved"
# The slow linters. The gate runs them on the files that have changed since the last release.
SLOW_CHECKS := headers format
RECENT_LINT = $(LINT_ENV) test/lint/new.py --since $(RELEASE_COMMIT)
RECENT_DIFF = git --git-dir=.git diff $(RELEASE_COMMIT) 2>/dev/null
RECENT_C = $(shell $(RECENT_DIFF) --name-only -- '*.[ch]'; git ls-files -o --exclude-standard '*.[ch]')
LINTERS_CHANGED = $(shell $(RECENT_DIFF) --quiet -- test/lint '.clang-*' || echo yes)
whole_lint = $(1)="$(LINT_C) $(SLOW_CHECKS)" $(1)=test/lint/test_lint.py $(1)="$(LINT_ENV) test/lint/test_new.py"
RECENT_LINT_JOBS = lint="$(RECENT_LINT) clang-tidy shellcheck go-vet" lint="$(RECENT_LINT) --added go-vet" \
    $(if $(LINTERS_CHANGED),$(call whole_lint,lint),lint="$(LINT_C) $(SLOW_CHECKS) --only $(RECENT_C)")
LONG_PARTS += tidy tidy-added
tidy_NEEDS = $(RUFF)
tidy_JOBS = tidy="$(LINT_ENV) test/lint/new.py clang-tidy shellcheck go-vet" $(call whole_lint,tidy)
tidy-added_NEEDS = $(RUFF)
tidy-added_JOBS = tidy-added="$(LINT_ENV) test/lint/new.py --added clang-tidy go-vet" \
    tidy-added="$(LINT_ENV) LONG=1 CASE='added lines' test/lint/test_new.py"
# What differs from the branch that this one follows, or from the last commit if there is none.
CHANGED = $(wildcard $(shell base=$$(git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD); \
    git diff --name-only $$base; git ls-files -o --exclude-standard))
F ?= $(CHANGED)

# Debian 12 does not package ruff. Each release of clang-format and clang-tidy has other findings,
# so a system with another release than 14 gets these from PyPI too. If that fails, make deletes ruff,
# which pip would not install again into the old directory.
LLVM_14 := $(CURDIR)/build/tools/llvm
export PATH := $(LLVM_14)/clang_format/data/bin:$(LLVM_14)/clang_tidy/data/bin:$(PATH)
$(RUFF): test/lint/requirements.txt
	@rm -rf build/tools && python3 -m venv build/tools
	@build/tools/bin/pip install -q --no-compile --retries 10 -r $<
	@[[ $$(clang-format --version) = *'version 14.'* ]] || build/tools/bin/pip install -q --retries 10 \
	    --target $(LLVM_14) clang-format==14.0.6 clang-tidy==14.0.6
	@touch $@

.PHONY: lint lint-changed tidy format
lint: $(LINT_NEEDS)
	@$(RUN) $(tidy_JOBS) $(tidy-added_JOBS) $(LINT_JOBS)
LINT_CHANGED_JOBS = lint="$(LINT_ENV) test/lint/new.py --only $(F)" \
    lint="$(LINT_ENV) test/lint/new.py --added --only $(F)" \
    lint="$(LINT_C) layers banned reserved headers size format text --only $(F)"
lint-changed: $(GEN_H) $(RUFF)
	@$(RUN) $(LINT_CHANGED_JOBS)
tidy: $(GEN_H) $(RUFF)
	@clang-tidy --quiet $(filter libcore/$(if $(M),$(M)/)%,$(LIB_C)) -- $(TIDY_FLAGS)
format: $(RUFF)
	clang-format -i $$(git ls-files -co --exclude-standard '*.c' '*.h')

# ---- the daily loop -----------------------------------------------------------------------------
# test/nearest.py chooses the tests. They use the ordinary programs, unless a suite needs others.
quick_suite = $(firstword $(subst /, ,$(1)))
quick_job = $(call quick_suite,$(1))="CASE=$(word 2,$(subst /, ,$(1))) \
    KINDS='plain$(if $(HAS_GOLDEN), golden)' \
    CASE_JOBS=$$((4 * $(JOBS))) $(SUITE_ENV) $(call command,$(call quick_suite,$(1)))"
QUICK_UNITS = $(filter $(patsubst %,$(B)/test/%/%,$(filter unit/%,$(NEAREST))),$(UNITS))
QUICK_CASES = $(filter-out unit/% $(LONG_ONLY),$(NEAREST))
.PHONY: quick quick-now
quick:
	+@$(SUBMAKE) -j$(JOBS) quick-now NEAREST='$(shell test/nearest.py $(F))'
quick-now: all $(RUFF) $(QUICK_UNITS) $(if $(QUICK_CASES),test-programs) \
    $(foreach c,$(QUICK_CASES),$($(call quick_suite,$(c))_NEEDS))
	@echo "tests for the change: $(or $(NEAREST),none)"
	@$(RUN) --jobs $$(($(JOBS) + 1)) --gate $(foreach c,$(QUICK_CASES),$(call quick_job,$(c))) \
	    $(LINT_CHANGED_JOBS) $(QUICK_UNITS:%=unit=%)

# ---- golden data --------------------------------------------------------------------------------
# Only this line looks for the data. The tests read $SHARED.
export SHARED ?= $(abspath $(firstword $(wildcard build/golden) $(dir $(wildcard ../shared/golden)) build/golden))
HAS_GOLDEN = $(wildcard $(SHARED)/golden)
# The suites that have a case of the kind $(1); test/lib/kinds.py explains the kinds.
suites_with = $(foreach f,$(shell grep -rlIE 'kinds(\.| import .*)$(1)' $(SUITE_DIRS)),\
    $(foreach s,$(SUITES),$(if $(filter $(or $($(s)_DIR),none)/%,$(f)),$(s))))
# All cases of the first unit tests need the data, and some of the others.
GOLDEN_UNITS := $(filter %/test_golden $(addprefix %/,wal/test_rewrite server/test_replay \
    convert/test_dir convert/test_version),$(ASAN_UNITS))
MIXED_UNITS = $(patsubst %.c,$(ASAN_B)/%,$(shell grep -l shared_select_cases $(UNIT_C)))
GOLDEN_SUITES = $(filter-out $(LONG_ONLY),$(sort cli $(call suites_with,golden)))
GOLDEN_NEEDS = all test-programs asan-units asan-programs
GOLDEN_JOBS = $(foreach s,$(GOLDEN_SUITES),$(call jobs,golden,$(s),KINDS=golden)) \
    golden="KINDS=golden $(RECENT_LINT) go-vet" golden="KINDS=golden $(RECENT_LINT) --added go-vet" \
    $(GOLDEN_UNITS:%=golden=%) $(foreach u,$(MIXED_UNITS),golden="KINDS=golden $(u)")
NO_GOLDEN = it needs upstream's files, which 'make golden UPSTREAM=DIR' makes

.PHONY: golden check-golden
golden: deps-test
	@test/upstream/golden/generate build/golden
check-golden: $(GOLDEN_NEEDS)
	$(if $(HAS_GOLDEN),,$(error the part golden cannot run: $(NO_GOLDEN)))
	@$(RUN) --gate $(GOLDEN_JOBS)

# ---- our last release, built from the history ---------------------------------------------------
# A source archive or a shallow clone lacks it.
BUILT_RELEASE = $(shell git --git-dir=.git cat-file -e $(RELEASE_COMMIT) 2>/dev/null && echo $(LAST_RELEASE))
$(CURDIR)/build/releases/%:
	@rm -rf $@.source && mkdir -p $@.source && git archive $* | tar -x -C $@.source
	+@$(SUBMAKE) -C $@.source CC=gcc SANITIZE= FAILPOINTS= WERROR= all
	@mv $@.source/build/gcc/bin $@ && rm -rf $@.source

# ---- the gates ----------------------------------------------------------------------------------
# The suites that are long, or cannot run their cases side by side, start first, so that the jobs end
# together.
SHORT_SUITES := $(filter-out $(LONG_ONLY),$(SUITES))
SLOW_SUITES := $(filter $(SHORT_SUITES),cluster cli docs store scenario overload packaging scripts proxy)
CHECK_SUITES := $(SLOW_SUITES) $(filter-out $(SLOW_SUITES),$(SHORT_SUITES))

# harness.quick() chooses static programs. etcd-ctl verifies a backup with the etcd-utl beside it.
CHECK_NEEDS = $(LINT_NEEDS) all docs test-programs asan-units $(PLAIN_UNITS) \
    $(addprefix $(B)/static/etcd-,server ctl utl) \
    $(foreach s,$(CHECK_SUITES),$(call needs,$(s)))

# Tests of real processes wait for three quarters of their time, so more jobs than JOBS run. The lint
# has no deadlines, and takes the CPU time that is still idle. After that, further cases take it.
.PHONY: check check-now check-build $(LONG_RUNS) $(LONG_RUNS:%=%-now)
check-build: $(filter-out $(ASAN_TARGETS),$(CHECK_NEEDS))
# The suites that need no sanitized program run while those are built.
LATE_SUITES = golden unit $(foreach s,$(CHECK_SUITES),$(if $(filter $(ASAN_TARGETS),$(call needs,$(s))),$(s)))
LATE_BUILD = $(SUBMAKE) -k -j$(JOBS) $(MAKEOVERRIDES) WERROR=-Werror asan-gate
check: deps
check $(LONG_RUNS):
	+@$(SUBMAKE) $@-now
check-now:
	+@$(TIMED_BUILD) $(SUBMAKE) -k -j$$(($(JOBS) + 1)) WERROR=-Werror PROGRESS=1 DEBUG_INFO=-g1 \
	    check-build
	@SLOW_CASES=$(CURDIR)/test/slow STATIC_BIN=$(CURDIR)/$(B)/static \
	    $(RUN) --jobs $$((2 * $(JOBS) + 1)) --case-jobs 4 \
	    --gate --kinds 'plain timing' --background lint \
	    --build '$(LATE_BUILD)' --late '$(LATE_SUITES)' \
	    $(if $(HAS_GOLDEN),,--not-run "golden=$(NO_GOLDEN)") \
	    $(foreach s,$(CHECK_SUITES),$(call job,$(s))) $(RECENT_LINT_JOBS) $(LINT_JOBS) \
	    $(if $(HAS_GOLDEN),$(GOLDEN_JOBS)) \
	    $(addprefix unit=,$(filter-out $(GOLDEN_UNITS),$(ASAN_UNITS)) $(PLAIN_UNITS))

# The parts of the long runs that are not directories. A part may consist of several jobs.
LONG_PARTS += clang tsan asan
clang_NEEDS = clang-units
clang_JOBS = $(UNIT_C:%.c=clang=build/clang/%)
tsan_NEEDS = tsan-units
tsan_JOBS = $(TSAN_UNITS:%=tsan=%)
asan_NEEDS = asan-units asan-simulators
asan_JOBS = $(ASAN_UNITS:%=asan=%) \
    $(foreach s,sim raft,asan="BUILD=$(CURDIR)/$(ASAN_B) LONG= $(ASAN_SEEDS) $($(s)_DIR)/run")
ASAN_SEEDS := SEEDS=60 CLUSTER_SEEDS=60 MEMBER_SEEDS=1000 EVERY=17 STORY_SEEDS=100
.PHONY: asan-simulators
asan-simulators: $(GEN_H)
	+@$(call flavour,$(ASAN_B)) SANITIZE=$(ASAN) $(sim_NEEDS:$(B)/%=$(ASAN_B)/%) \
	    $(addprefix $(ASAN_B)/test/,sim/sim sim/cluster sim/stories upstream/raft/raft_data)

# The tests of HTTP/2 on Debian unstable's nghttp2, which schedules streams differently.
LONG_PARTS += nghttp2
NGHTTP2_DIR := build/foreign/nghttp2/lib
asan-nghttp2_FILES = $(filter $(ASAN_B)/test/unit/grpc/% %/server/test_conn,$(ASAN_UNITS))
nghttp2_NEEDS = asan-nghttp2 $(NGHTTP2_DIR)
nghttp2_JOBS = $(foreach t,$(asan-nghttp2_FILES),nghttp2="LD_LIBRARY_PATH=$(CURDIR)/$(NGHTTP2_DIR) $(t)")
$(NGHTTP2_DIR):
	@python3 test/lib/foreign.py unstable libnghttp2-14 $(@D)
	@mv $(@D)/usr/lib/*-linux-* $@

# The tests of HTTP/1.1 on Debian 13's llhttp. Only http1 knows its parser, so its objects are
# compiled again, and linked before those of the library.
LONG_PARTS += llhttp
LONG_PACKAGES += debian-archive-keyring
LLHTTP_B := $(ASAN_B)-llhttp
LLHTTP_ROOT := build/foreign/llhttp
LLHTTP_O := $(patsubst %.c,$(LLHTTP_B)/%.o,$(wildcard libcore/http1/*.c))
LLHTTP_UNITS := $(patsubst %.c,$(LLHTTP_B)/%,$(wildcard \
    $(patsubst %,test/unit/%/test_*.c,http1 peer v2) test/unit/server/test_conn.c))
llhttp_NEEDS = asan-llhttp
llhttp_JOBS = $(LLHTTP_UNITS:%=llhttp=%) \
    $(foreach f,api http1,llhttp="LONG= CASE=$(f) REPLAYS=$(LLHTTP_B)/test/fuzz test/fuzz/run") \
    $(foreach s,gateway v2,llhttp="LONG= $(subst $(ASAN_B),$(LLHTTP_B),$(ASAN_ENV)) $($(s)_DIR)/run")
asan-llhttp_FILES = $(LLHTTP_UNITS) $(PROGRAMS:%=$(LLHTTP_B)/bin/%) \
    $(addprefix $(LLHTTP_B)/test/fuzz/fuzz_,api http1 http1_client)
$(LLHTTP_ROOT)/usr/include/llhttp.h:
	@python3 test/lib/foreign.py trixie libllhttp-dev $(LLHTTP_ROOT)
$(LLHTTP_O): $(LLHTTP_B)/%.o: %.c $(B)/%.o $(LLHTTP_ROOT)/usr/include/llhttp.h
	@mkdir -p $(@D)
	@$(CC) $(CFLAGS_ALL) -DHTTP1_LLHTTP=1 -isystem $(LLHTTP_ROOT)/usr/include -c -o $@ $<
$(asan-llhttp_FILES): $(LLHTTP_O) $(B)/libcore.a
	@mkdir -p $(@D)
	@$(CC) $(LDFLAGS_ALL) -o $@ $(filter %.o,$^) $(B)/libcore.a \
	    $(LLHTTP_ROOT)/usr/lib/*/libllhttp.a $(filter-out -lhttp_parser,$(PKG_LIBS)) $(TEST_LIBS)
$(foreach p,$(PROGRAMS),$(eval $(LLHTTP_B)/bin/$(p): $(call program_objs,$(p)) $(B)/test/lib/linked/traced.o))
$(foreach t,$(filter $(LLHTTP_B)/test/%,$(asan-llhttp_FILES)),$(eval $(t): $(t:$(LLHTTP_B)/%=$(B)/%.o) \
    $(TESTLIB_O) $(if $(findstring /fuzz/,$(t)),$(B)/test/fuzz/replay.o)))

# The timing cases of a suite form the part SUITE-timing. With CASE, a suite runs the matching cases
# of every kind instead.
TIMED_SUITES := $(sort sanitized $(call suites_with,timing))
$(foreach s,$(TIMED_SUITES),$(eval $(s)-timing_JOBS = $(s)-timing="KINDS=timing $$(SUITE_ENV) $$(call command,$(s))"))
$(foreach s,$(TIMED_SUITES),$(eval $(s)-timing_NEEDS = $$($(s)_NEEDS) $$($(s)_LONG_NEEDS)))
ALONE += $(TIMED_SUITES:%=%-timing)
ALL_PARTS := $(sort $(SUITES) $(LONG_PARTS) $(SEARCH_PARTS) $(TIMED_SUITES:%=%-timing))
PARTS ?= $(ALL_PARTS)
LEDGER := build/record.jsonl
FAILED_PARTS = $(if $(wildcard $(LEDGER)),$(shell python3 test/lib/ledger.py $(LEDGER)))
# PARTS=NAME includes NAME-timing and NAME-search. The release check has a part of the search only to
# replay its failures.
CHOSEN = $(filter-out $(if $(filter fresh,$(SEED_KINDS)),,$(filter-out $(FAILED_PARTS),$(SEARCH_PARTS))),\
    $(sort $(PARTS) $(filter $(ALL_PARTS),$(PARTS:%=%-search) $(if $(CASE),,$(PARTS:%=%-timing)))))
SYSTEM = $(shell { uname -mr; cat /etc/os-release; $(CC) --version; $(PKG_CONFIG) --modversion $(PKGS); \
    dpkg-query --show $(BUILD_PACKAGES); } 2>/dev/null | sha256sum | cut -c-16)

.PHONY: deps-long
deps-long: deps
	@.ci/packages $(LONG_PACKAGES)
$(LONG_RUNS): deps-long $(if $(UPSTREAM),$(if $(HAS_GOLDEN),,golden))
check-release-now: SEED_KINDS = fixed
search-now: SEED_KINDS = fresh
check-long-now: SEED_KINDS = fixed fresh
$(LONG_RUNS:%=%-now): export RELEASES ?= $(BUILT_RELEASE)
# make expands a whole recipe before it runs the first line, so --build-began precedes the build.
$(LONG_RUNS:%=%-now):
	$(if $(filter-out $(ALL_PARTS),$(PARTS)),\
	    $(error no such part: $(filter-out $(ALL_PARTS),$(PARTS)). The parts are: $(ALL_PARTS)))
	$(if $(CHOSEN),,$(error only `make search` runs $(PARTS)))
	+@$(TIMED_BUILD) $(SUBMAKE) -k -j$(JOBS) WERROR=-Werror all test-programs \
	    $(filter $(BUILT_RELEASE),$(RELEASES)) $(sort $(foreach p,$(CHOSEN),$(call needs,$(p)) $($(p)_LONG_NEEDS)))
	@$(RUN) --long --record $(LEDGER) --system $(SYSTEM) --seeds '$(SEED_KINDS)' \
	    --build-began $(shell date +%s%N) \
	    $(if $(SINCE),--since '$(SINCE)') $(if $(STATUS),--status) \
	    $(if $(MINUTES),--minutes '$(MINUTES)') --jobs $$(($(JOBS) + 1)) --case-jobs $$((4 * $(JOBS))) \
	    --first '$(FIRST_PARTS)' --alone '$(ALONE)' --filler '$(FILLERS)' \
	    --search-only '$(SEARCH_PARTS)' \
	    $(if $(CASE),,--kinds 'plain golden') $(foreach p,$(CHOSEN),$(or $($(p)_JOBS),$(call job,$(p))))
