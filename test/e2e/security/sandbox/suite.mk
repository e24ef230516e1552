SHIM_C += test/sandbox/probe.c
