# Overload and malformed traffic against a cluster of this suite's own.
LONG_ONLY += hostile
ALONE += hostile
