# Planted bugs. Each patch of mutants/ makes a copy of raft and a cluster simulator with it, in
# build/FLAVOUR/mutants/NAME/cluster. Each one of mutants/members/ makes NAME/members, in which the
# patched files replace those of libcore. `make check` looks for one of each, `make mutants` for all.
# MUTANTS selects some by name.
mutant_names = $(filter $(or $(MUTANTS),%),\
    $(basename $(notdir $(sort $(wildcard test/sim/mutants/$(1)*.patch)))))
sim_NEEDS = $(B)/mutants/early-ack/cluster $(B)/mutants/read-before-apply/members
LONG_PARTS += mutants
mutants_NEEDS = $(patsubst %,$(B)/mutants/%/cluster,$(call mutant_names,)) \
    $(patsubst %,$(B)/mutants/%/members,$(call mutant_names,members/))
mutants_COMMAND = test/sim/mutants/run

SIMLIB_O := $(call suite_objects,sim)
WHOLE_O := $(patsubst %.c,$(B)/%.o,$(sort $(wildcard test/sim/whole/*.c)))
$(B)/test/sim/members: $(WHOLE_O)

# $(call mutant,FILES,OBJECTS): patches a copy of FILES, and links it with OBJECTS before libcore.
define mutant
@rm -rf $(@D) && mkdir -p $(@D) && cp --parents $(1) $(@D)
@cd $(@D) && GIT_CEILING_DIRECTORIES=$(CURDIR)/$(B)/mutants git apply $(CURDIR)/$<
@for f in $(@D)/libcore/*/*.c; do $(CC) -std=c17 $(OPT) $(DEFS) -w -I$(@D)/libcore -Ilibcore \
    -isystem $(GEN) -c -o $${f%.c}.o $$f || exit 1; done
@$(CC) $(LDFLAGS_ALL) -s -o $@ $(2) $(SIMLIB_O) $(TESTLIB_O) $(@D)/libcore/*/*.o $(B)/libcore.a \
    $(PKG_LIBS) $(TEST_LIBS)
endef
$(B)/mutants/%/cluster: test/sim/mutants/%.patch $(B)/test/sim/cluster
	$(call mutant,$(wildcard libcore/raft/*.[ch]),$(B)/test/sim/cluster.o)
$(B)/mutants/%/members: test/sim/mutants/members/%.patch $(B)/test/sim/members
	$(call mutant,$$(sed -n 's,^--- a/,,p' $<),$(B)/test/sim/members.o $(WHOLE_O))
.PHONY: mutants
mutants: $(mutants_NEEDS)
	@$(RUN_LONG) $(call job,mutants)
