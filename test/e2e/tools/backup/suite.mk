TEST_PACKAGES += zstd age
