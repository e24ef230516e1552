/* Makes a text safe for a terminal, and prints it. */
#include "print_line.h"

#include <unistd.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/secret.h"
#include "base/text.h"
#include "os/file_util.h"
#include "os/heap.h"

enum { LINE_BYTES_MAX = 1024 * 1024 };

void print_line(int fd, const char *prefix, struct bytes text)
{
    struct buf line;
    buf_init(&line, &os_heap, LINE_BYTES_MAX);
    (void)text_put_visible(&line, text);
    secret_hide_in_urls((char *)line.data, line.len);
    (void)file_printf(fd, "%s%.*s\n", prefix, (int)line.len,
                      line.len > 0 ? (const char *)line.data : "");
    buf_deinit(&line);
}

void print_error(const char *prefix, const struct errmsg *em, int rc)
{
    print_line(STDERR_FILENO, prefix, bytes_str(em->text[0] != '\0' ? em->text : err_text(rc)));
}
