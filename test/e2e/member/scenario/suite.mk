# The programs raft_*.c share the directory raft/, and need no more of the library than raft does.
RAFT_PROGRAMS := $(patsubst %.c,$(B)/%,$(wildcard test/scenario/raft_*.c))
OWN_LINK += $(RAFT_PROGRAMS)
RAFTLIB_O := $(patsubst %.c,$(B)/%.o,$(sort $(wildcard test/scenario/raft/*.c)))
$(RAFTLIB_O) $(RAFT_PROGRAMS:%=%.o): CFLAGS_ALL += -Itest/lib -Itest/scenario/raft
$(RAFT_PROGRAMS): $(B)/%: $(B)/%.o $(TESTLIB_O) $(RAFTLIB_O) $(foreach m,$(call closure,raft),$(B)/lib/$(m).a)
	@$(CC) $(LDFLAGS_ALL) -o $@ $(filter %.o,$^) -Wl,--start-group $(filter %.a,$^) -Wl,--end-group $(PKG_LIBS) $(TEST_LIBS)
