# Patroni runs Debian's PostgreSQL in the long form.
TEST_PACKAGES += postgresql
