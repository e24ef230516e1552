SHIM_C += test/e2e/security/sandbox/probe.c
