# For h2load.
TEST_PACKAGES += nghttp2-client
