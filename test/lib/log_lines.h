/* A log that keeps its events as text, so that a test can compare them whole. An event is a line
 * such as "warn: cannot write path=a index=7". For one thread. */
#ifndef TEST_LIB_LOG_LINES_H
#define TEST_LIB_LOG_LINES_H

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/assert.h"
#include "base/log.h"
#include "shared.h"

struct log_lines {
    struct log face; /* what the code under test gets */
    size_t len;
    char text[1 << 17];
};

/* Appends text of the test's own. */
__attribute__((format(printf, 2, 3))) static inline void log_lines_add(struct log_lines *l,
                                                                       const char *format, ...)
{
    va_list args;
    va_start(args, format);
    l->len += (size_t)vsnprintf(l->text + l->len, sizeof l->text - l->len, format, args);
    va_end(args);
    ASSERT(l->len < sizeof l->text);
}

static inline void log_lines_emit(void *l, const struct log_event *e)
{
    static const char *const LEVELS[] = {"debug", "info", "warn", "error", "fatal"};
    log_lines_add(l, "%s: %s", LEVELS[e->level], e->msg);
    for (const struct log_field *f = e->fields; f != NULL && f < e->fields + e->field_count; f++) {
        switch (f->kind) {
        case LOG_STR:
        case LOG_JSON: log_lines_add(l, " %s=%s", f->name, f->v.str); break;
        case LOG_UINT: log_lines_add(l, " %s=%" PRIu64, f->name, f->v.u); break;
        case LOG_HEX: log_lines_add(l, " %s=%" PRIx64, f->name, f->v.u); break;
        case LOG_INT:
        case LOG_BOOL:
        case LOG_DURATION_NS: log_lines_add(l, " %s=%" PRId64, f->name, f->v.i); break;
        }
    }
    log_lines_add(l, "\n");
}

/* Also empties a log that is in use. `l` must stay in place. */
static inline void log_lines_init(struct log_lines *l)
{
    l->face = (struct log){.emit = log_lines_emit, .arg = l};
    l->len = 0;
    l->text[0] = '\0';
}

/* Fails the running test unless the text is that of the file, whose path begins at the top of the
 * repository. The failure names a copy of the text, which can replace the file after a change. */
static inline void log_lines_expect_file(const struct log_lines *l, const char *path)
{
    char copy[SHARED_PATH_BYTES_MAX];
    size_t len = 0;
    char *expected = shared_read(path, &len);
    const bool equal = expected != NULL && strcmp(expected, l->text) == 0;
    free(expected);
    if (equal) return;
    (void)snprintf(copy, sizeof copy, "build%s", strrchr(path, '/'));
    FILE *f = fopen(copy, "w");
    assert_true(f != NULL && fputs(l->text, f) >= 0 && fclose(f) == 0);
    fail_msg("the output has changed; see `diff %s %s`", path, copy);
}

#endif
