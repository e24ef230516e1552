packaging_NEEDS = $(B)/static/etcd-server $(B)/static/etcd-ctl
# The long form has its own packages, so that `make check` does not install them.
packaging_LONG_NEEDS = deps-packaging
.PHONY: deps-packaging
deps-packaging:
	@.ci/packages debootstrap debian-archive-keyring lintian skopeo umoci systemd-container \
	    dnsmasq-base iproute2 podman runc qemu-user
