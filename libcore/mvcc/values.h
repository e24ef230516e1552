/* What a sort by value has cost, for callers that take several of its steps in one of their own. */
#ifndef MVCC_VALUES_H
#define MVCC_VALUES_H

#include <stddef.h>

struct mvcc_values;

/* So many bytes of a value are decompressed in the time that the index takes for a row. */
enum { MVCC_BYTES_PER_ROW = 256 };

/* Returns the rows' worth of work of the last step in the state MVCC_RANGE_VALUES. A long value
 * takes that above the step's `keys_max`. `s` is the range's `values`; for NULL it returns 0.
 * Thread: that of the range. */
size_t mvcc_values_spent(const struct mvcc_values *s);

#endif
