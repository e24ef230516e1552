/* The rule by which our own small files can grow without breaking a rollback (doc/formats/snap.md).
 *
 * A reader skips the fields that it does not know: members of a JSON object, or whatever follows
 * the lines or bytes that it knows. A field that safety needs raises the format instead, and the
 * reader then refuses the file. JSON states its format in the member "format", and any other file
 * in a first line "format N". Without that, a file has format 1.
 *
 * The functions borrow their arguments. `name` is what messages call the file. Any thread. */
#ifndef BASE_SMALL_FILE_H
#define BASE_SMALL_FILE_H

#include "base/errmsg.h"
#include "base/json.h"

enum {
    SMALL_FILE_FORMAT = 1,     /* the highest that this release knows */
    SMALL_FILE_HEAD_BYTES = 32 /* of the start of a file, for small_file_check() */
};

/* Checks the format of the file that begins with `head`. Errors: E_UNSUPPORTED it is higher. */
int small_file_check(struct bytes head, const char *name, struct errmsg *em);

/* Returns the first line of `text` with its newline, or all of it if it has none. */
struct bytes small_file_line(struct bytes text);

/* Both spans point into the file's text. An array or object is given only as its first token. */
typedef void (*small_file_member_fn)(void *arg, struct bytes key, const struct json_token *value);

/* Calls `member` for each member of the object `json`. After an error, those calls do not count.
 * Errors: E_CORRUPT it is not one JSON object; E_UNSUPPORTED its format is higher. */
int small_file_members(struct bytes json, const char *name, small_file_member_fn member, void *arg,
                       struct errmsg *em);

#endif
