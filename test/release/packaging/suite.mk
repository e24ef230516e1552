packaging_NEEDS = $(B)/static/etcd-server $(B)/static/etcd-ctl
# The product's assert_failed(), instead of the weak one in test/lib.
$(B)/test/release/packaging/crasher: $(B)/libcore/os/assert.o
# Its cases share builds, so they run in turn, and take longer than any other task. They
# use the time that the long cases with real timers leave idle.
FILLERS += packaging
# Only the long runs that have this suite or `docs` install these packages.
packaging_LONG_NEEDS = deps-packaging asan-ctl
.PHONY: deps-packaging
deps-packaging:
	@.ci/packages debootstrap debian-archive-keyring lintian skopeo umoci systemd-container \
	    dnsmasq-base iproute2 podman runc qemu-user
