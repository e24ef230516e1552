/* The file of watch --resume-file: one decimal revision and a newline, replaced atomically. */
#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "base/text.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "../watch.h"

enum { FILE_BYTES_MAX = 64 };

int watch_resume_load(struct watch_resume *r, struct errmsg *em)
{
    struct buf text;
    struct errmsg why = {""};
    int64_t revision = 0;
    buf_init(&text, &os_heap, FILE_BYTES_MAX);
    int rc = file_read_all(os_disk(), r->path, &text, &why);
    if (rc == 0) rc = text_parse_int(text_trim(buf_bytes(&text)), 10, &revision, NULL);
    buf_deinit(&text);
    if (rc == E_NOENT) return CLI_OK;
    if (rc == 0 && revision > 0 && revision < INT64_MAX) {
        r->revision = revision;
        return CLI_OK;
    }
    if (rc != 0 && rc != E_INVAL && rc != E_TOOBIG) return cli_fail(em, CLI_ERROR, "%s", why.text);
    return cli_fail(em, CLI_BAD_INPUT,
                    "%s does not hold a revision; remove it or name another file", r->path);
}

int watch_resume_save(struct watch_resume *r, int64_t revision, struct errmsg *em)
{
    char text[FILE_BYTES_MAX];
    if (r->path == NULL || revision <= 0 || revision == r->revision) return CLI_OK;
    (void)snprintf(text, sizeof text, "%" PRId64 "\n", revision);
    if (file_write_atomic(os_disk(), r->path, bytes_str(text), 0644, em) < 0) {
        errmsg_prefix(em, "cannot write the resume file");
        return CLI_ERROR;
    }
    r->revision = revision;
    return CLI_OK;
}

int watch_resume_check(struct ctl *ctl, const struct watch_resume *r, struct bytes key,
                       struct errmsg *em)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    struct errmsg why = {""};
    int rc = 0;
    range.key = (ProtobufCBinaryData){key.len, (uint8_t *)(uintptr_t)key.data};
    range.revision = r->revision;
    range.count_only = true;
    /* A member that only lags catches up for this read. Other errors are the watch's to report. */
    (void)ctl_call(ctl, ctl->client, &ctl_rpc_range, &range.base, &ctl->arena, &answer, &why, &rc);
    if (rc != E_FUTURE_REV) return CLI_OK;
    return cli_fail(em, CLI_BAD_REVISION,
                    "the cluster has not reached revision %" PRId64 ", as after a restore; read "
                    "the keys again and remove %s",
                    r->revision, r->path);
}
