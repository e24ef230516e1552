# It needs root and upstream's programs. Its applications have leases and timeouts in real time.
LONG_ONLY += week
ALONE += week
FIRST_PARTS += week
LONG_PACKAGES += iproute2 iptables util-linux e2fsprogs dnsmasq-base default-jdk-headless maven \
    lua5.1 lua-cjson lua-sec lua-socket nodejs $(if $(shell command -v npm),,npm)

LONG_PARTS += week-planted
week-planted_COMMAND = $(week_DIR)/planted
