/* A value as a file in an editor. The functions borrow their arguments, and their results point
 * into them or into static storage. Any thread. */
#ifndef KEYTEXT_EDIT_H
#define KEYTEXT_EDIT_H

#include "base/bytes.h"

/* Leaves space for what editors add to the names of their swap and backup files. */
enum { KEYTEXT_EDIT_NAME_BYTES_MAX = 200 };

/* Returns the base name of `key`, from which an editor learns the syntax, or "value" if no file can
 * have that name. */
struct bytes keytext_edit_name(struct bytes key);

enum keytext_edit { KEYTEXT_UNCHANGED, KEYTEXT_EMPTIED, KEYTEXT_CHANGED };

/* Returns what an editor has done that was given `old` and has left `file`. Gives the new value,
 * which ends with a line end only if `old` did, or if the file has more than one there. */
enum keytext_edit keytext_judge_edit(struct bytes old, struct bytes file, struct bytes *value);

#endif
