/* The imitated line of os/go_debug.h. */
#include "os/go_debug.h"

#ifdef FAILPOINTS
#include <stdlib.h>
#include <unistd.h>

#include "base/text.h"
#include "os/file_util.h"
#include "os/heap.h"

enum { LINE_BYTES_MAX = 64 * 1024 }; /* quoted, of a header list as long as they may be */

void go_debug_authority(struct bytes authority)
{
    const char *settings = getenv("GODEBUG");
    struct buf line;
    if (settings == NULL || strstr(settings, "http2debug=2") == NULL) return;
    buf_init(&line, &os_heap, LINE_BYTES_MAX);
    int rc = buf_put_str(&line, "http2: decoded hpack field header field \":authority\" = ");
    if (rc == 0) rc = text_put_quoted(&line, authority);
    if (rc == 0) rc = buf_put_u8(&line, '\n');
    if (rc == 0) (void)file_write_fd(STDERR_FILENO, buf_bytes(&line));
    buf_deinit(&line);
}
#endif
