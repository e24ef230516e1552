# etcd in C. This file is the build; doc/rules.mk, doc/packaging/rules.mk and test/rules.mk have the
# rules for documents, packages and tests. Sources and tests are found by directory.
#
## make run          install what a build needs, build, start a member in ./default.etcd
## make run-cluster  the same with three members in ./cluster.etcd
## make              build the programs into build/gcc/bin; `make docs` the man pages and completion
## make install      programs, man pages, completion and systemd units; `make uninstall` removes them
## make deb          Debian packages, in build/; likewise `make image`, `chart`, `tarball`, `symbols`, `dist`
## make release      all six from a clean commit, and their checksums, in build/release
## make clean        remove build/
##
## make check        the test gate, which CI runs; it first installs what it needs, as `make deps` does
## make check-release  the long form of every suite, with a fixed seed; PARTS="sim fault" picks parts
## make search       the random cases with fresh seeds, for MINUTES=N; `make check-long` runs both
## make quick        lint, and the tests of what you changed and of its users: before every commit
## make unit M=wal   the unit tests, of all modules or of one
## make SUITE        the short form of a suite: cli, utl, scenario, raft, sim, fault, interop, ...
## make lint         every lint check; `make format` lays out all C
## make help-tests   the other targets for tests: fuzzers, drills, coverage, comparisons with upstream
## make help-bench   the benchmarks
##
## Variables: PREFIX=/usr/local DESTDIR= CC=gcc|clang|aarch64-linux-gnu-gcc CFLAGS= LDFLAGS= JOBS=CORES
##            STRIP=1 installs without symbols; WERROR= lets a build with warnings succeed
##            SANITIZE=address,undefined|thread and FAILPOINTS=1 each build into their own directory

MAKEFLAGS += --no-builtin-rules
.SUFFIXES:
.DELETE_ON_ERROR:
.SECONDARY:
SHELL := /bin/bash

PREFIX  ?= /usr/local
DESTDIR ?=
JOBS    ?= $(shell nproc)
CC      ?= gcc
ifeq ($(origin CC),default)
CC := gcc
endif
# A cross compiler's prefix, such as aarch64-linux-gnu-, also selects the other tools.
CROSS := $(patsubst %gcc,%,$(filter %-linux-gnu-gcc,$(notdir $(CC))))
PKG_CONFIG ?= $(CROSS)pkg-config

# ---- version ------------------------------------------------------------------------------------
VERSION := 0.9.0
# The commit and its time. In a source archive, git has written them into doc/packaging/commit.
COMMIT_INFO := $(shell grep -sv Format doc/packaging/commit || \
    { test -e .git && git log -1 --format='%H %ct' 2>/dev/null; } || echo unknown 0)
COMMIT := $(shell printf %.7s $(firstword $(COMMIT_INFO)))
# Dates in man pages and archives are that of the commit, so that equal sources make equal files.
export SOURCE_DATE_EPOCH ?= $(lastword $(COMMIT_INFO))

# ---- flavour: one directory of objects for each kind of build ------------------------------------
comma := ,
FLAVOUR := $(notdir $(CC))
ifneq ($(SANITIZE),)
FLAVOUR := $(FLAVOUR)-$(subst $(comma),-,$(SANITIZE))
endif
ifneq ($(FAILPOINTS),)
FLAVOUR := $(FLAVOUR)-failpoints
endif
ifneq ($(COVERAGE),)
FLAVOUR := coverage
endif
B   := build/$(FLAVOUR)
GEN := build/gen

# ---- flags --------------------------------------------------------------------------------------
# HTTP/1.1 is read by llhttp where the system has it, and by http-parser otherwise.
LLHTTP := $(shell $(PKG_CONFIG) --atleast-version=9.2 libllhttp 2>/dev/null && echo libllhttp)
PKGS := libprotobuf-c lmdb libsodium libnghttp2 libssl libcrypto libuv yaml-0.1 libcrypt zlib libzstd liblz4 \
    libcares libseccomp libidn2 $(LLHTTP)
PKG_CFLAGS := $(shell $(PKG_CONFIG) --cflags $(PKGS) 2>/dev/null) $(if $(LLHTTP),-DHTTP1_LLHTTP=1)
# CROSS_ROOT has the libraries of another architecture; doc/packaging/sysroot makes it.
ifneq ($(CROSS_ROOT),)
PKG_CFLAGS += -isystem $(CROSS_ROOT)/usr/include -isystem $(CROSS_ROOT)/usr/include/$(CROSS:-=)
endif
# The loader searches libraries in this order, and most of the symbols that a start binds are libcrypto's.
PKG_LIBS   := $(shell $(PKG_CONFIG) --libs libcrypto 2>/dev/null) $(shell $(PKG_CONFIG) --libs $(PKGS) 2>/dev/null) \
    $(if $(LLHTTP),,-lhttp_parser) -lm

WARN := -Wall -Wextra -Wpedantic -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wold-style-definition \
        -Wpointer-arith -Wwrite-strings -Wundef -Wvla -Wformat=2 -Wimplicit-fallthrough -Wswitch-enum \
        -Wno-unused-parameter
# clang gives this warning for protobuf-c's __INIT macros too, which gcc knows to be the system's.
WARN += $(if $(findstring clang,$(CC)),,-Wcast-qual)
# Warnings are errors with the compilers that we test, gcc 12 and clang 14. Others may warn of more.
WERROR ?= $(if $(CI)$(filter 12 14.0.%,$(shell $(CC) -dumpversion 2>/dev/null)),-Werror)
HARDEN := -fPIE -fstack-protector-strong
LDHARDEN := -pie -Wl,-z,relro -Wl,-z,now -Wl,--as-needed
ifneq ($(SANITIZE),)
# The code that a sanitizer adds makes these warnings of gcc unreliable, as its manual says.
WARN += $(if $(findstring clang,$(CC)),,-Wno-format-truncation -Wno-maybe-uninitialized -Wno-format-overflow \
        -Wno-array-bounds -Wno-stringop-overflow -Wno-stringop-overread -Wno-stringop-truncation -Wno-nonnull \
        -Wno-restrict)
endif
# The flags $(1), if the compiler and the C library take them without a warning.
if_supported = $(shell $(CC) -O2 -Werror $(1) -include string.h -S -o - -x c /dev/null >/dev/null 2>&1 && echo $(1))
# Before version 16, clang zeroes variables only with this second flag.
CLANG_ZERO := -enable-trivial-auto-var-init-zero-knowing-it-will-be-removed-from-clang
ifeq ($(SANITIZE),)
HARDEN += $(or $(call if_supported,-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3),-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2) \
    $(call if_supported,-fstack-clash-protection) \
    $(or $(call if_supported,-fcf-protection=full),$(call if_supported,-mbranch-protection=standard)) \
    $(or $(call if_supported,-ftrivial-auto-var-init=zero),$(call if_supported,-ftrivial-auto-var-init=zero $(CLANG_ZERO)))
# The programs are linked without the functions that only tests call.
# The gate builds the same code a sixth faster with -g1. For gdb after that, add CFLAGS=-g.
DEBUG_INFO := -g
OPT := -O2 $(DEBUG_INFO) -ffunction-sections
else
# This compiles twice as fast as -O1 -g, and reports still have line numbers. For gdb, add CFLAGS=-g.
OPT := -Og -g1 -fno-omit-frame-pointer
SAN := -fsanitize=$(SANITIZE) $(if $(findstring undefined,$(SANITIZE)),-fno-sanitize-recover=undefined)
endif
ifneq ($(FAILPOINTS),)
DEFS += -DFAILPOINTS=1
endif
DEFS += -D_GNU_SOURCE
CFLAGS_ALL := -std=c17 $(OPT) $(WARN) $(WERROR) $(HARDEN) $(SAN) $(DEFS) -Ilibcore -isystem $(GEN) $(PKG_CFLAGS) -pthread $(CFLAGS)
GENFLAGS   := -std=c17 $(OPT) -w -DNDEBUG $(HARDEN) $(SAN) $(DEFS) -I$(GEN) $(PKG_CFLAGS) $(CFLAGS)
LDFLAGS_ALL := $(LDHARDEN) $(SAN) -pthread $(LDFLAGS)
# test/release/coverage/lib/counters.c explains these.
COVERAGE_CFLAGS  := -Og --coverage -fprofile-update=atomic -fdata-sections
COVERAGE_LDFLAGS := -fuse-ld=bfd test/release/coverage/lib/counters.c -T test/release/coverage/lib/counters.ld -Wl,--wrap=__gcov_exit
ifneq ($(COVERAGE),)
LDFLAGS_ALL += $(COVERAGE_LDFLAGS)
PKG_LIBS += -lgcov
endif

# ---- what there is ------------------------------------------------------------------------------
MODULES := $(shell awk '/^[0-9]/ {print $$2}' libcore/LAYERS)

# versionpb holds descriptor options only; protobuf-c makes nothing usable of them.
PROTOS   := $(shell cd proto 2>/dev/null && find . -name '*.proto' ! -name versionpb.proto | sed 's,^\./,,' | sort)
GEN_C    := $(PROTOS:%.proto=$(GEN)/%.pb-c.c)
GEN_H    := $(PROTOS:%.proto=$(GEN)/%.pb-c.h) $(GEN)/base/crc32c_table.h
GEN_O    := $(PROTOS:%.proto=$(B)/gen/%.pb-c.o)
# A module or a program may have one level of subdirectories.
sources   = $(sort $(wildcard $(1)/*.c $(1)/*/*.c))
LIB_C    := $(foreach m,$(MODULES),$(call sources,libcore/$(m)))
PROGRAMS := $(notdir $(patsubst %/main.c,%,$(wildcard cmd/*/main.c)))
BINS     := $(PROGRAMS:%=$(B)/bin/%)
mod_objs  = $(patsubst %.c,$(B)/%.o,$(call sources,libcore/$(1))) $(if $(filter pb,$(1)),$(GEN_O))

.PHONY: all
all: $(B)/libcore.a $(BINS)

# ---- rules --------------------------------------------------------------------------------------
.PHONY: FORCE
# This file is rewritten only when the caller's flags or the parser have changed, which then rebuilds everything.
GIVEN_FLAGS := $(strip CFLAGS=$(CFLAGS) LDFLAGS=$(LDFLAGS) $(LLHTTP))
ifneq ($(GIVEN_FLAGS),$(strip $(file <$(B)/flags)))
$(B)/flags: FORCE
endif
$(B)/flags:
	@mkdir -p $(@D) && printf '%s\n' '$(subst ','\'',$(GIVEN_FLAGS))' >$@

CHECK_LIBRARIES = CC='$(CC) $(CFLAGS)' PKG_CONFIG='$(PKG_CONFIG)' .ci/libraries $(PKGS)
$(B)/libraries-found: Makefile $(B)/flags
	@$(CHECK_LIBRARIES)
	@mkdir -p $(@D) && touch $@

# Newer releases of protobuf-c have only a plugin for protoc.
PROTOC ?= $(if $(shell command -v protoc-c),protoc-c,protoc)
$(GEN)/%.pb-c.c $(GEN)/%.pb-c.h: proto/%.proto $(PROTOS:%=proto/%) | $(B)/libraries-found
	@mkdir -p $(GEN)
	@$(PROTOC) -Iproto --c_out=$(GEN) proto/$*.proto
.PRECIOUS: $(GEN)/%.pb-c.c $(GEN)/%.pb-c.h

$(GEN)/base/crc32c_table.h: libcore/base/crc32c-table
	@mkdir -p $(@D) && $< >$@

$(B)/gen/%.pb-c.o: $(GEN)/%.pb-c.c $(GEN_H) $(B)/libraries-found
	@mkdir -p $(@D)
	@$(CC) $(GENFLAGS) -c -o $@ $<

# Generated headers count as the system's, which -MMD leaves out; all depends on them.
# Through libraries-found, all also depends on this file and its flags.
$(B)/%.o: %.c $(GEN_H) $(B)/libraries-found
	@[ -d $(@D) ] || mkdir -p $(@D); \
	    $(CC) -pipe $(CFLAGS_ALL) $(if $(filter libcore/%,$<),-include libcore/base/banned.h) -MMD -MP -c -o $@ $<

# The stamp is rewritten only when the version or the commit has changed.
$(B)/version-stamp: $(if $(filter $(VERSION)-$(COMMIT),$(file <$(B)/version-stamp)),,FORCE)
	@mkdir -p $(@D) && echo $(VERSION)-$(COMMIT) >$@
$(B)/cmd/version.o: $(B)/version-stamp
$(B)/cmd/version.o: CFLAGS_ALL += -DBUILD_VERSION='"$(VERSION)"' -DBUILD_COMMIT='"$(COMMIT)"'

# sqrt() is then one instruction, and no start of etcd-ctl loads libm.
$(B)/cmd/etcd-ctl/check_load.o: CFLAGS_ALL += -fno-math-errno

define module_rule
$(B)/lib/$(1).a: $(call mod_objs,$(1))
	@mkdir -p $$(@D)
	@rm -f $$@; $(CROSS)ar rcs $$@ $$^
	$(if $(PROGRESS),@echo built libcore/$(1))
endef
$(foreach m,$(MODULES),$(eval $(call module_rule,$(m))))

$(B)/libcore.a: $(LIB_C:%.c=$(B)/%.o) $(GEN_O)
	@rm -f $@; $(CROSS)ar rcs $@ $^

# A crash report has the build ID, and needs the unwinder, which is not worth loading a library for.
PROGRAM_LDFLAGS := -Wl,--build-id=sha1 $(if $(SANITIZE),,-static-libgcc) \
    $(if $(SANITIZE)$(COVERAGE),,-Xlinker --gc-sections)
program_objs = $(patsubst %.c,$(B)/%.o,$(call sources,cmd/$(1)) cmd/version.c)

# The static programs have the same objects, with cmd/static.c and without the loading of libssl.
STATIC_LDFLAGS = $(filter-out -pie,$(LDFLAGS_ALL)) -static-pie -fuse-ld=bfd \
    $(if $(CROSS_ROOT),$(addsuffix $(CROSS_ROOT)/usr/lib/$(CROSS:-=),-L -B))
STATIC_LIBS = $(patsubst -luv,$(if $(wildcard /usr/lib/*/libuv_a.a),-luv_a,-luv),\
    $(sort $(filter -l%,$(PKG_LIBS) $(shell $(PKG_CONFIG) --static --libs libcrypto libidn2))))
# glibc warns of each function that could load a module, which cmd/static.c prevents.
HIDE_STATIC_WARNINGS := sed '/: in function /N; /in statically linked applications/d; /note: the message above/d'

define program_rule
$(B)/bin/$(1): $(call program_objs,$(1)) $(B)/libcore.a
	@mkdir -p $$(@D)
	@$(CC) $$(LDFLAGS_ALL) $(PROGRAM_LDFLAGS) -o $$@ $$^ $(PKG_LIBS)
$(B)/static/$(1): $(filter-out %/libssl.o,$(call program_objs,$(1))) $(B)/cmd/static.o $(B)/libcore.a
	@mkdir -p $$(@D)
	@set -o pipefail; LC_ALL=C $(CC) $$(STATIC_LDFLAGS) $(PROGRAM_LDFLAGS) -o $$@ $$^ \
	    -Wl,--start-group $$(STATIC_LIBS) -Wl,--end-group 2>&1 | $(HIDE_STATIC_WARNINGS) >&2
endef
$(foreach p,$(PROGRAMS),$(eval $(call program_rule,$(p))))

STATIC_BINS := $(PROGRAMS:%=$(B)/static/%)
.PHONY: static
static: $(STATIC_BINS)

include doc/rules.mk
include test/rules.mk
# Any string will do, and this one needs no quotes.
TIDY_FLAGS += -DBUILD_VERSION=__FILE__ -DBUILD_COMMIT=__FILE__

# ---- installing ---------------------------------------------------------------------------------
# SOURCE:TARGET:MODE below PREFIX, and NAME:LINK; uninstalling removes exactly these.
STRIP ?=
UNIT_FOLDER := lib/systemd/system
INSTALL_FILES := $(foreach p,$(PROGRAMS),$(B)/bin/$(p):bin/$(p):755) \
    $(foreach p,$(PAGES),$(p):$(p:$(B)/%=%):644) \
    $(foreach n,etcd-server $(TABLED_NAMES),$(SHARE)/bash/$(n):share/bash-completion/completions/$(n):644 \
        $(SHARE)/zsh/$(n):share/zsh/site-functions/_$(n):644 \
        $(SHARE)/fish/$(n):share/fish/vendor_completions.d/$(n).fish:644) \
    $(foreach f,alerts.yml dashboard.json,doc/packaging/$(f):share/etcd-c/$(f):644) \
    $(foreach f,$(MANUAL),$(f):share/doc/etcd-c/$(f:$(SHARE)/manual/%=%):644) \
    $(foreach u,$(SYSTEMD_UNITS),$(SHARE)/$(u):$(UNIT_FOLDER)/$(u):644)
part = $(word $(1),$(subst :, ,$(2)))
INSTALL_LINKS := etcd-server:bin/etcd etcd-server.8:share/man/man8/etcd.8 \
    etcd-server:share/bash-completion/completions/etcd etcd-server.fish:share/fish/vendor_completions.d/etcd.fish \
    $(foreach l,$(LINKED),$(if $(filter $(call part,1,$(l)),$(PROGRAMS)),\
        $(call part,1,$(l)):bin/$(call part,2,$(l)) $(call part,1,$(l)).1:share/man/man1/$(call part,2,$(l)).1)) \
    $(if $(filter etcd-wal,$(PROGRAMS)),etcd-wal:bin/etcd-dump-logs etcd-wal.1:share/man/man1/etcd-dump-logs.1)

# Our unit would override that of another etcd, and start its member on an empty data directory.
OWN_UNIT_MARK := man:etcd-server(8)
UNIT_TARGET = $(DESTDIR)$(PREFIX)/$(UNIT_FOLDER)/etcd.service
UNITS_FOUND = $(wildcard $(UNIT_TARGET) $(foreach p,/ /usr/,$(DESTDIR)$(p)$(UNIT_FOLDER)/etcd.service))
OTHER_UNIT = $(foreach u,$(firstword $(UNITS_FOUND)),$(shell grep -LF '$(OWN_UNIT_MARK)' $(u)))
OWN_FILES = $(filter-out $(if $(OTHER_UNIT),%/etcd.service:644),$(INSTALL_FILES))

.PHONY: install uninstall
install: all docs
	@$(foreach f,$(OWN_FILES),install -D -m $(call part,3,$(f)) $(if $(STRIP),$(if $(filter %:755,$(f)),-s)) \
	    $(call part,1,$(f)) $(DESTDIR)$(PREFIX)/$(call part,2,$(f)) &&) true
	@$(foreach l,$(INSTALL_LINKS),ln -sf $(call part,1,$(l)) $(DESTDIR)$(PREFIX)/$(call part,2,$(l)) &&) true
	@echo "installed under $(DESTDIR)$(PREFIX)$(if $(OTHER_UNIT), without etcd.service; $(OTHER_UNIT) stays in force)"
uninstall:
	@rm -f $(foreach f,$(OWN_FILES) $(INSTALL_LINKS),$(DESTDIR)$(PREFIX)/$(call part,2,$(f)))

# ---- packages -----------------------------------------------------------------------------------
# `make run` installs these; `make deps` also installs the TEST_PACKAGES of test/rules.mk.
# Debian has llhttp since version 13. Its testing and unstable releases have a name instead.
HAS_LLHTTP_PACKAGE := $(LLHTTP)$(shell grep -sE '^(1[3-9]|[2-9][0-9]|forky|duke)\b' /etc/debian_version)
BUILD_PACKAGES := gcc libc6-dev pkg-config protobuf-c-compiler libprotobuf-c-dev liblmdb-dev libsodium-dev \
    libnghttp2-dev libssl-dev libuv1-dev libyaml-dev libcrypt-dev zlib1g-dev libc-ares-dev \
    libzstd-dev liblz4-dev libseccomp-dev libidn2-dev \
    $(if $(HAS_LLHTTP_PACKAGE),libllhttp-dev,libhttp-parser-dev) scdoc
# libidn2 uses this library, so the static archives need it and its licence too.
BUILD_PACKAGES += libunistring-dev
# Since Debian 13, liblz4 uses this library, so the static archives need it and its licence too.
BUILD_PACKAGES += $(if $(filter -lxxhash,$(PKG_LIBS)),libxxhash-dev)

# This make has looked for the compiler and the libraries before it installs them. So a target that
# depends on one of these must leave all building and testing to a second make.
.PHONY: deps deps-build deps-test
deps: deps-build deps-test
deps-build:
	@if command -v apt-get >/dev/null; then .ci/packages $(BUILD_PACKAGES); else $(CHECK_LIBRARIES); fi
deps-test:
	@.ci/packages $(TEST_PACKAGES)

include doc/packaging/rules.mk

# ---- use ----------------------------------------------------------------------------------------
.PHONY: run
run: deps-build
	@$(MAKE) --no-print-directory -j$(JOBS) all
	@.ci/member $(B)/bin

.PHONY: run-cluster
run-cluster: deps-build
	@$(MAKE) --no-print-directory -j$(JOBS) all
	@.ci/cluster $(B)/bin

.PHONY: help help-tests help-bench clean
help: HELP = Makefile
help-tests: HELP = test/rules.mk
help-bench: HELP = test/bench/suite.mk
help help-tests help-bench:
	@sed -n 's/^## \{0,1\}//p' $(HELP)
clean:
	rm -rf build

-include $(shell find $(B) $(FB) -name '*.d' 2>/dev/null)
