# The long form repeats the cases with the proxy under ASan and UBSan.
proxy_LONG_NEEDS = asan-server
SHIM_C += test/e2e/proxies/proxy/last_ids.c
