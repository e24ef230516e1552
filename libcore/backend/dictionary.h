/* The dictionary of store format 3: passages that most of Kubernetes' objects contain.
 *
 * LZ4 and zstd treat it as text that precedes each value. Stored rows refer to its bytes by
 * position, so it must never change: another dictionary needs new codecs and a new format.
 * test/dictionary/generate has made it from manifests of our own. */
#ifndef BACKEND_DICTIONARY_H
#define BACKEND_DICTIONARY_H

#include "base/bytes.h"

/* Returns the dictionary, in static storage. Any thread. */
struct bytes backend__dictionary(void);

#endif
