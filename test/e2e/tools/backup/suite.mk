TEST_PACKAGES += zstd age
SHIM_C += test/e2e/tools/backup/machine.c
