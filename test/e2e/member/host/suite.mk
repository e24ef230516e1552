SHIM_C += $(host_DIR)/no_ipv6.c
