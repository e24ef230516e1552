LONG_PACKAGES += chromium
