LONG_ONLY += kubernetes
LONG_PACKAGES += umoci
# Its cases are long, and mostly wait for the kubelet.
FIRST_PARTS += kubernetes
