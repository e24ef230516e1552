# The member under test comes from the FAILPOINTS=1 build.
LONG_ONLY += failpoints
failpoints_NEEDS = failpoints-server
failpoints_LONG_NEEDS = asan-failpoints-server
