# The manual as it is installed, the systemd units, and the man pages and completion scripts, which
# are generated from the tables of flags and commands. Included by the top-level Makefile.

# The server's rows come from a generator, those of the other programs from themselves.
SHARE := $(B)/share
ROWS  := $(B)/doc/gen/rows
fill   = sed -e '/^@flags@$$/{r $(1)' -e 'd}' $(2) >$@
SHELLS := bash zsh fish
# Programs whose page and completion come from their own table of commands, and the upstream names of two.
TABLED := $(filter etcd-ctl etcd-utl etcd-wal etcd-snap,$(PROGRAMS))
LINKED := etcd-ctl:etcdctl etcd-utl:etcdutl
names_of = $(1) $(patsubst $(1):%,%,$(filter $(1):%,$(LINKED)))
TABLED_NAMES := $(foreach p,$(TABLED),$(call names_of,$(p)))
PAGED := $(filter $(TABLED),$(patsubst doc/man/%.1.scd.in,%,$(wildcard doc/man/*.1.scd.in)))
PAGES := $(SHARE)/man/man8/etcd-server.8 $(PAGED:%=$(SHARE)/man/man1/%.1)
COMPLETIONS := $(SHELLS:%=$(SHARE)/%/etcd-server) $(foreach s,$(SHELLS),$(TABLED_NAMES:%=$(SHARE)/$(s)/%))

# The installed manual has the pages of the repository's root beside those of doc/.
ROOT_PAGES := CHANGELOG.md CONTRIBUTING.md SECURITY.md
DOC_PAGES := $(wildcard doc/*.md $(foreach d,reference dev decisions formats,doc/$(d)/*) \
    $(addprefix doc/packaging/,*.yaml alerts.yml dashboard.json etcd.service.in))
MANUAL := $(addprefix $(SHARE)/manual/,$(ROOT_PAGES) $(DOC_PAGES:doc/%=%))

.PHONY: docs manual
SYSTEMD_UNITS := etcd.service etcd-backup.service etcd-backup.timer etcd-archive.service
docs: $(PAGES) $(COMPLETIONS) $(SYSTEMD_UNITS:%=$(SHARE)/%) manual
manual: $(MANUAL)

$(ROOT_PAGES:%=$(SHARE)/manual/%): $(SHARE)/manual/%: % doc/rules.mk
	@mkdir -p $(@D)
	@sed 's,](doc/,](,g' $< >$@
$(DOC_PAGES:doc/%=$(SHARE)/manual/%): $(SHARE)/manual/%: doc/% doc/rules.mk
	@mkdir -p $(@D)
	@sed $(foreach p,$(ROOT_PAGES),-e 's,\.\./$(p),$(p),g') $< >$@

$(B)/doc/gen/etcd-server: $(B)/doc/gen/etcd-server.o $(B)/libcore.a
	@$(CC) $(LDFLAGS_ALL) -o $@ $^ $(PKG_LIBS)
$(ROWS).%: $(B)/doc/gen/etcd-server
	@$< $* >$@
$(SHARE)/etcd-server.8.scd: doc/man/etcd-server.8.scd.in $(ROWS).man $(B)/bin/etcd-server
	@mkdir -p $(@D)
	@$(B)/bin/etcd-server __manual | sed '1,/^# COMMANDS/d' >$@.rows
	@$(call fill,$(ROWS).man,-e '/^@commands@$$/{r $@.rows' -e 'd}' $<)
define page_rule
$(SHARE)/man/man$(2)/$(1).$(2): $(SHARE)/$(1).$(2).scd
	@mkdir -p $$(@D)
	@command -v scdoc >/dev/null || { echo "the man pages need scdoc; install it, or run make deps-build" >&2; exit 1; }
	@scdoc <$$< >$$@
endef
$(eval $(call page_rule,etcd-server,8))
define tabled_rule
$(SHARE)/$(1).1.scd: doc/man/$(1).1.scd.in $(B)/bin/$(1)
	@mkdir -p $$(@D)
	@$(B)/bin/$(1) __manual >$$@.rows
	@sed -e '/^@manual@$$$$/{r $$@.rows' -e 'd}' $$< >$$@
$(call page_rule,$(1),1)
endef
$(foreach p,$(TABLED),$(eval $(call tabled_rule,$(p))))
define completion_rule
$(SHARE)/$(1)/etcd-server: completion/etcd-server.$(1).in $(ROWS).$(1)
	@mkdir -p $$(@D)
	@$$(call fill,$(ROWS).$(1),$$<)
endef
$(foreach s,$(SHELLS),$(eval $(call completion_rule,$(s))))
define tabled_completion_rule
$(foreach n,$(call names_of,$(2)),$(SHARE)/$(1)/$(n)): $(B)/bin/$(2)
	@mkdir -p $$(@D)
	@(exec -a $$(@F) $(B)/bin/$(2) completion $(1)) >$$@
endef
$(foreach s,$(SHELLS),$(foreach p,$(TABLED),$(eval $(call tabled_completion_rule,$(s),$(p)))))
# Rebuilt each time: PREFIX may have changed. Without SERVICE_USER, systemd allocates a user, and
# deletes that user's files in /dev/shm at each stop.
UNIT_USER = $(if $(SERVICE_USER),User=$(SERVICE_USER),DynamicUser=yes\nReadOnlyPaths=/dev/shm)
$(SYSTEMD_UNITS:%=$(SHARE)/%): $(SHARE)/%: doc/packaging/%.in FORCE
	@mkdir -p $(@D)
	@sed 's,@BINDIR@,$(PREFIX)/bin,; s,@USER@,$(UNIT_USER),' $< >$@
