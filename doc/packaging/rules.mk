# Debian packages, the OCI image, the archives and a release. The Makefile includes this.
#
# The packages and the image hold the programs of the normal build, stripped.

# The commit's time makes a package of a later commit an upgrade.
DEB_VERSION = $(VERSION)+git$(shell date -u -d @$(SOURCE_DATE_EPOCH) +%Y%m%d%H%M%S).$(COMMIT)
MAINTAINER ?= Local build <nobody@example.org>
IMAGE_REPOSITORY ?= localhost/etcd-c
DEB := build/deb/etcd-c
native_only = $(if $(CROSS),$(error make $@ runs the programs, so it needs a native compiler))

.PHONY: deb image chart dist release
# The packaged unit names the member after the host, as that of Debian's etcd-server does.
deb: deps-build
	$(native_only)
	@.ci/packages debhelper dpkg-dev
	@rm -rf $(dir $(DEB)) build/etcd-c-*.deb
	@mkdir -p $(DEB) && cp -r doc/packaging/debian $(DEB)/
	+@$(SUBMAKE) -j$(JOBS) install DESTDIR=$(DEB)/staged PREFIX=/usr SERVICE_USER=etcd
	@mv $(DEB)/staged/usr/$(UNIT_FOLDER)/etcd.service $(DEB)/debian/etcd-c-server.etcd.service
	@sed -i '/^EnvironmentFile/i Environment=ETCD_NAME=%H' $(DEB)/debian/*.service
	@$(foreach u,$(filter-out etcd.service,$(SYSTEMD_UNITS)),\
	    mv $(DEB)/staged/usr/$(UNIT_FOLDER)/$(u) $(DEB)/debian/etcd-c-tools.$(u) &&) true
	@sed -i 's|@VERSION@|$(DEB_VERSION)|; s|@COMMIT@|$(COMMIT)|; s|@MAINTAINER@|$(MAINTAINER)|' \
	    -- $(DEB)/debian/{changelog,control}
	@sed -i "s|@DATE@|$$(date -uR -d @$$SOURCE_DATE_EPOCH)|" $(DEB)/debian/changelog
	@cd $(DEB) && MAKEFLAGS= dpkg-buildpackage --build=binary --no-sign --no-pre-clean \
	    --no-check-builddeps >../log 2>&1 || { cat ../log; exit 1; }
	@mv $(dir $(DEB))*.deb build/ && ls build/etcd-c-*.deb

image: deps-build
	$(native_only)
	@.ci/packages umoci ca-certificates
	+@$(SUBMAKE) -j$(JOBS) all
	@doc/packaging/image build/etcd-c-$(VERSION).oci.tar $(IMAGE_REPOSITORY) $(VERSION) $(COMMIT) \
	    $(BINS)

chart:
	@mkdir -p build && doc/packaging/package-chart build/etcd-$(VERSION).tgz

# An architecture other than this machine's is built with Debian's cross compiler. Its own C library
# gets no security updates, so that is downloaded with the other libraries.
ARCHITECTURES ?= amd64 arm64
TRIPLET_amd64 := x86_64-linux-gnu
TRIPLET_arm64 := aarch64-linux-gnu
LIBRARY_PACKAGES := $(filter %-dev,$(BUILD_PACKAGES))
NATIVE = $(or $(shell dpkg --print-architecture 2>/dev/null),\
    $(error the archive names Debian's packages; elsewhere, make static links its programs))
FOREIGN = $(filter-out $(NATIVE),$(ARCHITECTURES))
triplet = $(or $(TRIPLET_$(1)),$(error ARCHITECTURES may have amd64 and arm64, not $(1)))
cross_settings = CC=$(call triplet,$(1))-gcc PKG_CONFIG=pkg-config CROSS_ROOT=build/sysroot-$(1)

build/sysroot-%/status: doc/packaging/sysroot Makefile
	@doc/packaging/sysroot $(@D) $* $(LIBRARY_PACKAGES)

.PHONY: tarball one-tarball symbols
tarball: deps-build
	$(if $(CROSS),$(error make tarball chooses the compilers; set ARCHITECTURES instead of CC))
	@.ci/packages $(foreach a,$(FOREIGN),gcc-$(subst _,-,$(call triplet,$(a))) libc6-dev-$(a)-cross)
	+@$(foreach a,$(FOREIGN),$(SUBMAKE) -s build/sysroot-$(a)/status &&) true
	+@$(foreach a,$(ARCHITECTURES),$(SUBMAKE) -j$(JOBS) one-tarball ARCHITECTURE=$(a) \
	    $(if $(filter $(a),$(FOREIGN)),$(call cross_settings,$(a))) &&) true

one-tarball: $(STATIC_BINS) $(MANUAL)
	@CC=$(CC) CROSS=$(CROSS) CROSS_ROOT=$(CROSS_ROOT) PACKAGES='$(LIBRARY_PACKAGES)' \
	    doc/packaging/tarball $(B)/static $(ARCHITECTURE) $(VERSION) $(COMMIT) $(MANUAL)

symbols: tarball
	+@$(SUBMAKE) -j$(JOBS) all
	@doc/packaging/symbols build/etcd-c-symbols-$(VERSION).tar.gz $(BINS) \
	    $(if $(filter $(NATIVE),$(ARCHITECTURES)),$(STATIC_BINS)) \
	    $(foreach a,$(FOREIGN),$(PROGRAMS:%=build/$(call triplet,$(a))-gcc/static/%))

dist:
	@test -e .git || { echo "make dist archives the last commit; run it in a git clone" >&2; exit 1; }
	@git diff --quiet HEAD || echo "warning: uncommitted changes are not in the archive" >&2
	@mkdir -p build
	@git -c tar.umask=022 archive --prefix=etcd-c-$(VERSION)/ -o build/etcd-c-$(VERSION).tar.gz HEAD
	@echo build/etcd-c-$(VERSION).tar.gz

release:
	$(native_only)
	@test -e .git || { echo "make release builds the last commit; run it in a git clone" >&2; exit 1; }
	@git diff --quiet HEAD || \
	    { echo "make release builds the last commit; commit or stash your changes" >&2; exit 1; }
	@rm -rf build/release && mkdir -p build/release
	+@$(SUBMAKE) dist >/dev/null
	@mv build/etcd-c-$(VERSION).tar.gz build/release/
	+@doc/packaging/release build/release/etcd-c-$(VERSION).tar.gz $(SUBMAKE)
