# The short form runs the server under ASan and UBSan; the long form also under TSan.
sanitized_NEEDS = asan-server
sanitized_LONG_NEEDS = tsan-server
