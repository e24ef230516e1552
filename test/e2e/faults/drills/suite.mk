TEST_PACKAGES += iproute2 util-linux mount e2fsprogs
SHIM_C += test/lib/programs/wallclock.c

# The gate plays the fixed stories of `run`; `make drills` and the part `stories` draw new ones.
OWN_TARGET += drills
SEARCH_PARTS += stories
ALONE += stories
stories_COMMAND = $(drills_DIR)/search
.PHONY: drills
drills: all test-programs
	@$(SUITE_ENV) PYTHONPATH=$(CURDIR)/test/lib $(stories_COMMAND)
