tracing_NEEDS = asan-server
