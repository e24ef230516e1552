SHIM_C += test/e2e/proxies/proxy/last_ids.c
LONG_PACKAGES += nodejs $(if $(shell command -v npm),,npm)
