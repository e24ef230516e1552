dirs_LONG_NEEDS = asan-failpoints-server
SHIM_C += test/e2e/tools/dirs/renames.c test/e2e/tools/dirs/garble.c
