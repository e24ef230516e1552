# Planted bugs: each patch of mutants/ makes a copy of raft and a simulated cluster of it, in
# build/FLAVOUR/mutants/NAME/cluster. `make check` looks for one, `make mutants` for all.
MUTANTS := $(patsubst test/sim/mutants/%.patch,%,$(sort $(wildcard test/sim/mutants/*.patch)))
sim_NEEDS = $(B)/mutants/early-ack/cluster
LONG_PARTS += mutants
mutants_NEEDS = $(MUTANTS:%=$(B)/mutants/%/cluster)
mutants_COMMAND = test/sim/mutants/run

SIMLIB_O := $(call suite_objects,sim)
$(SIMLIB_O) $(B)/test/sim/cluster.o: CFLAGS_ALL += -Itest/sim/lib
$(B)/mutants/%/cluster: test/sim/mutants/%.patch $(B)/test/sim/cluster $(wildcard libcore/raft/*.[ch])
	@rm -rf $(@D) && mkdir -p $(@D)/libcore && cp -r libcore/raft $(@D)/libcore/
	@cd $(@D) && GIT_CEILING_DIRECTORIES=$(CURDIR)/$(B)/mutants git apply $(CURDIR)/$<
	@for f in $(@D)/libcore/raft/*.c; do \
	    $(CC) -std=c17 $(OPT) $(DEFS) -w -I$(@D)/libcore -Ilibcore -c -o $${f%.c}.o $$f || exit 1; done
	@$(CC) $(LDFLAGS_ALL) -o $@ $(B)/test/sim/cluster.o $(SIMLIB_O) $(TESTLIB_O) $(@D)/libcore/raft/*.o \
	    $(B)/libcore.a $(PKG_LIBS) $(TEST_LIBS)
.PHONY: mutants
mutants: $(mutants_NEEDS)
	@$(RUN_LONG) $(call job,mutants)
