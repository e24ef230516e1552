# iotrace.so records a member's file operations and makes them fail.
SHIM_C += test/fault/iotrace.c
