/* What a member uses its memory for, as doctor and top describe it. */
#ifndef ETCD_CTL_MEMORY_USE_H
#define ETCD_CTL_MEMORY_USE_H

#include "metrics.h"

enum { MEMORY_USE_TEXT_BYTES = 256 };

/* Writes a clause that begins with "uses". Borrows `m`, the metrics of a member of ours. */
void memory_use_text(const struct metrics *m, char out[MEMORY_USE_TEXT_BYTES]);

#endif
