TEST_PACKAGES += logrotate
