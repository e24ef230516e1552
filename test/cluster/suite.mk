cluster_LONG_NEEDS = asan-server tsan-server failpoints-server
