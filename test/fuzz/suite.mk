# The fuzzers, built with clang into a directory of their own. `make fuzz S=600` runs them for S seconds
# in all.
LONG_ONLY += fuzz
OWN_TARGET += fuzz
fuzz_NEEDS = fuzzers $(FUZZERS:$(FB)/fuzz_%=$(FB)/planted_%)
fuzz_COMMAND = S=$(S) BIN=$(FB) test/fuzz/run long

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
$(FB)/libcore.a: $(FUZZ_O)
	@rm -f $@; ar rcs $@ $^
$(FB)/fuzz_%: test/fuzz/fuzz_%.c $(FB)/libcore.a
	@clang $(FUZZ_FLAGS) -fsanitize=fuzzer,address,undefined -w -o $@ $(filter %.c %.o,$^) $(FB)/libcore.a $(PKG_LIBS) $(TEST_LIBS) -pthread
# The same with its planted bug, to prove that it would be found.
$(FB)/planted_%: test/fuzz/fuzz_%.c $(FB)/libcore.a
	@clang $(FUZZ_FLAGS) -DPLANT_OVERFLOW -fsanitize=fuzzer,address,undefined -w -o $@ $(filter %.c %.o,$^) $(FB)/libcore.a $(PKG_LIBS) $(TEST_LIBS) -pthread
$(foreach t,import txn,$(FB)/fuzz_$(t) $(FB)/planted_$(t)): $(patsubst %.c,$(FB)/%.o,\
    $(filter-out %/main.c,$(wildcard cmd/etcd-ctl/*.c)) cmd/version.c)
$(FB)/cmd/version.o: FUZZ_FLAGS += -DBUILD_VERSION='"0"' -DBUILD_COMMIT='"0"'
.PHONY: fuzzers fuzz
fuzzers: $(FUZZERS)
fuzz: $(fuzz_NEEDS)
	@$(fuzz_COMMAND)
