# Planted bugs. Each patch of mutants/ makes a copy of raft and a cluster simulator with it, in
# build/FLAVOUR/mutants/NAME/cluster. Each one of mutants/members/ makes NAME/members, in which the
# patched files replace those of libcore. `make check` looks for one of each, `make mutants` for all.
# Each one of mutants/unit/ makes NAME/unit/MODULE/TEST for the unit tests that it names.
# MUTANTS selects some by name.
mutant_names = $(filter $(or $(MUTANTS),%),\
    $(basename $(notdir $(sort $(wildcard test/sim/mutants/$(1)*.patch)))))
sim_NEEDS = $(B)/mutants/early-ack/cluster $(B)/mutants/read-before-apply/members
LONG_PARTS += mutants
mutants_NEEDS = $(patsubst %,$(B)/mutants/%/cluster,$(call mutant_names,)) \
    $(patsubst %,$(B)/mutants/%/members,$(call mutant_names,members/)) \
    $(patsubst %,$(B)/mutants/%/unit,$(call mutant_names,unit/))
mutants_COMMAND = test/sim/mutants/run
# The part `mutants` replays a recorded seed for each. A search looks for each in SETS sets of seeds.
SEARCH_PARTS += mutants-search
mutants-search_NEEDS = $(filter-out %/unit,$(mutants_NEEDS))
mutants-search_JOBS = $(foreach m,$(call mutant_names,) $(call mutant_names,members/),\
    mutants-search="MUTANTS=$(m) SETS=$(or $(SETS),10) $(SUITE_ENV) $(mutants_COMMAND)")
# Random mistakes. test/sim/mutants/typos links the tests itself; AT names its places.
SEARCH_PARTS += typos
typos_NEEDS = $(filter $(addsuffix /%,$(addprefix $(B)/test/unit/,$(shell test/sim/mutants/typos --judges))),\
    $(UNIT_C:%.c=$(B)/%.o))
typos_COMMAND = COMPILE='$(CC) $(CFLAGS_ALL)' LINK='$(CC) $(if $(shell command -v ld.gold),-fuse-ld=gold)' \
    GOLDEN='$(GOLDEN_UNITS:$(ASAN_B)/%=%)' \
    LIBS='$(TESTLIB_O) $(B)/libcore.a -Wl,--as-needed $(PKG_LIBS) $(TEST_LIBS)' test/sim/mutants/typos $(AT)

SIMLIB_O := $(call suite_objects,sim)
WHOLE_O := $(patsubst %.c,$(B)/%.o,$(sort $(wildcard test/sim/whole/*.c)))
$(B)/test/sim/members: $(WHOLE_O)
$(B)/test/sim/stories: $(patsubst %.c,$(B)/%.o,$(sort $(wildcard test/sim/story/*.c)))

# $(call mutant,FILES): patches and compiles a copy of FILES.
define mutant
@rm -rf $(@D) && mkdir -p $(@D) && cp --parents $(1) $(@D)
@cd $(@D) && GIT_CEILING_DIRECTORIES=$(CURDIR)/$(B)/mutants git apply $(CURDIR)/$<
@for f in $$(find $(@D)/libcore -name '*.c'); do $(CC) -std=c17 $(OPT) $(DEFS) -w -I$(@D)/libcore -Ilibcore \
    -isystem $(GEN) -c -o $${f%.c}.o $$f || exit 1; done
endef
# $(call link_mutant,PROGRAM,OBJECTS): links that copy with OBJECTS, before libcore.
link_mutant = $(CC) $(LDFLAGS_ALL) -s -o $(1) $(2) $(TESTLIB_O) $$(find $(@D)/libcore -name '*.o') \
    $(B)/libcore.a $(PKG_LIBS) $(TEST_LIBS)
PATCHED = $$(sed -n 's,^--- a/,,p' $<)
FAILING := $(sort $(shell sed -n 's/^Fails: //p' test/sim/mutants/unit/*.patch))
$(B)/mutants/%/cluster: test/sim/mutants/%.patch $(B)/test/sim/cluster
	$(call mutant,$(wildcard libcore/raft/*.[ch]))
	@$(call link_mutant,$@,$(B)/test/sim/cluster.o $(SIMLIB_O))
$(B)/mutants/%/members: test/sim/mutants/members/%.patch $(B)/test/sim/members
	$(call mutant,$(PATCHED))
	@$(call link_mutant,$@,$(B)/test/sim/members.o $(WHOLE_O) $(SIMLIB_O))
$(B)/mutants/%/unit: test/sim/mutants/unit/%.patch $(FAILING:%=$(B)/test/unit/%) $(B)/libcore.a
	$(call mutant,$(PATCHED))
	@for t in $$(sed -n 's/^Fails: //p' $<); do mkdir -p $@/$${t%/*} && \
	    $(call link_mutant,$@/$$t,$(B)/test/unit/$$t.o) || { rm -r $@; exit 1; }; done
.PHONY: mutants
mutants: $(mutants_NEEDS)
	@$(RUN_LONG) $(call job,mutants)
