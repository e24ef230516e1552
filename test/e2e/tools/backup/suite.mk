TEST_PACKAGES += zstd age lua5.1 lua-cjson nodejs jq
SHIM_C += test/e2e/tools/backup/machine.c
