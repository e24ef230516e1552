SHIM_C += test/e2e/proxies/proxy/last_ids.c
