/* Recognizes files that users pass by mistake: archives, downloaded error pages, empty files. */
#ifndef BASE_FILE_TYPE_H
#define BASE_FILE_TYPE_H

#include "base/bytes.h"

enum { FILE_TYPE_HEAD_BYTES = 512 };

/* Given the first FILE_TYPE_HEAD_BYTES of a file (or all of a shorter one), returns what it is and
 * what to do, to follow "the file is ". Returns NULL for any other file. The text is static. */
const char *file_type_explain(struct bytes head);

#endif
