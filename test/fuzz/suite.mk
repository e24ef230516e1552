# The fuzzers, built with clang into a directory of their own. `make fuzz S=600` runs them for S seconds
# in all, and `make fuzz-network` each parser that faces the network for 20 minutes. The gate and
# `make check-release` only replay the corpora, with the targets linked to replay.c under ASan and UBSan.
OWN_TARGET += fuzz
fuzz_NEEDS = asan-replays
fuzz_COMMAND = LONG= REPLAYS=$(ASAN_B)/test/fuzz test/fuzz/run
SEARCH_PARTS += fuzz-search
fuzz-search_NEEDS = fuzzers $(FUZZERS:$(FB)/fuzz_%=$(FB)/planted_%)
fuzz-search_COMMAND = S=$(S) BIN=$(FB) test/fuzz/run

S ?= 60
FUZZ_C := $(sort $(wildcard test/fuzz/fuzz_*.c))
FB := build/fuzz
FUZZERS := $(FUZZ_C:test/fuzz/%.c=$(FB)/%)
FUZZ_FLAGS := -std=c17 -O1 -g -fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=undefined $(DEFS) \
    -DFUZZING=1 -Ilibcore -Itest/lib -isystem $(GEN) $(PKG_CFLAGS)
FUZZ_O := $(LIB_C:%.c=$(FB)/%.o) $(GEN_C:$(GEN)/%.c=$(FB)/gen/%.o) $(TESTLIB_C:%.c=$(FB)/%.o)
$(FB)/%.o: %.c $(GEN_H)
	@mkdir -p $(@D)
	@clang $(FUZZ_FLAGS) -w -MMD -MP -c -o $@ $<
$(FB)/gen/%.o: $(GEN)/%.c $(GEN_H)
	@mkdir -p $(@D)
	@clang $(FUZZ_FLAGS) -w -c -o $@ $<
# The parsers that face the network also count their lines, for test/fuzz/campaign.
COUNTED := $(wildcard $(addprefix libcore/,$(filter %.c,$(subst :, ,$(file <test/fuzz/network)))))
$(COUNTED:%.c=$(FB)/%.o): FUZZ_FLAGS += -fprofile-instr-generate -fcoverage-mapping
FUZZ_LINK := -fsanitize=fuzzer,address,undefined -fprofile-instr-generate=/dev/null
$(FB)/libcore.a: $(FUZZ_O)
	@rm -f $@; ar rcs $@ $^
$(FB)/fuzz_%: test/fuzz/fuzz_%.c $(FB)/libcore.a
	@clang $(FUZZ_FLAGS) $(FUZZ_LINK) -w -o $@ $(filter %.c %.o,$^) $(FB)/libcore.a $(PKG_LIBS) $(TEST_LIBS) -pthread
# The same with its planted bug, to prove that it would be found.
$(FB)/planted_%: test/fuzz/fuzz_%.c $(FB)/libcore.a
	@clang $(FUZZ_FLAGS) -DPLANT_OVERFLOW $(FUZZ_LINK) -w -o $@ $(filter %.c %.o,$^) $(FB)/libcore.a $(PKG_LIBS) $(TEST_LIBS) -pthread
$(foreach t,import txn,$(FB)/fuzz_$(t) $(FB)/planted_$(t)): $(patsubst %.c,$(FB)/%.o,\
    $(filter-out %/main.c,$(call sources,cmd/etcd-ctl)) cmd/version.c)
$(FB)/cmd/version.o: FUZZ_FLAGS += -DBUILD_VERSION='"0"' -DBUILD_COMMIT='"0"'

REPLAYS := $(FUZZ_C:%.c=$(B)/%)
$(REPLAYS): %: %.o $(B)/test/fuzz/replay.o $(TESTLIB_O) $(B)/libcore.a
	@$(CC) $(LDFLAGS_ALL) -o $@ $(filter %.o,$^) $(B)/libcore.a $(PKG_LIBS) $(TEST_LIBS)
$(REPLAYS:%=%.o): CFLAGS_ALL += -w
$(B)/test/fuzz/fuzz_import $(B)/test/fuzz/fuzz_txn: $(patsubst %.c,$(B)/%.o,\
    $(filter-out %/main.c,$(call sources,cmd/etcd-ctl)) cmd/version.c)

.PHONY: fuzzers fuzz fuzz-network
fuzzers: $(FUZZERS)
fuzz: $(fuzz-search_NEEDS)
	@LONG=1 $(fuzz-search_COMMAND)
fuzz-network: fuzzers
	@BIN=$(FB) test/fuzz/campaign --jobs $(JOBS)
