TEST_PACKAGES += zstd age lua5.1 lua-cjson jq
LONG_PACKAGES += nodejs
SHIM_C += test/e2e/tools/backup/machine.c
