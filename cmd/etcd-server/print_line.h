/* Plain lines, for what the program prints outside its log. Any thread. */
#ifndef ETCD_SERVER_PRINT_LINE_H
#define ETCD_SERVER_PRINT_LINE_H

#include "base/bytes.h"
#include "base/errmsg.h"

/* Prints `prefix` and `text` as one line. The text may quote a value, so control characters are
 * escaped, and the passwords of URLs are hidden. */
void print_line(int fd, const char *prefix, struct bytes text);

/* Prints the message in `em`, or else the text of `rc`, on standard error. */
void print_error(const char *prefix, const struct errmsg *em, int rc);

#endif
