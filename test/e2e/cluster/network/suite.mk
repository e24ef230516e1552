TEST_PACKAGES += dnsmasq-base iproute2 util-linux mount
