/* /debug/vars: what upstream publishes through expvar, in JSON. */
#include "server/server_int.h"

#include <inttypes.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/json_write.h"
#include "os/proc.h"

enum { CMDLINE_BYTES_MAX = 1024 * 1024 };

static int put_words(const struct server *s, struct buf *out)
{
    struct buf words;
    buf_init(&words, s->alloc, CMDLINE_BYTES_MAX);
    int rc = proc_cmdline(&words);
    if (rc < 0) {
        buf_deinit(&words);
        return rc;
    }
    struct json_writer w = json_writer_of(out, JSON_ESCAPE_PLAIN);
    json_begin_array(&w, NULL);
    for (size_t at = 0; at < words.len;) {
        const char *word = (const char *)words.data + at;
        size_t len = strnlen(word, words.len - at);
        json_put_text(&w, NULL, bytes_of(word, len));
        at += len + 1;
    }
    json_end_array(&w);
    buf_deinit(&words);
    return w.rc;
}

static int put_raft(const struct server *s, struct buf *out)
{
    static const char *const STATES[] = {"StateFollower", "StateCandidate", "StateLeader",
                                         "StatePreCandidate"};
    const struct node_status *st = &s->status;
    unsigned state = (unsigned)atomic_load(&st->state);
    struct json_writer w = json_writer_of(out, JSON_ESCAPE_PLAIN);
    json_begin_object(&w, NULL);
    json_put_hex(&w, "id", s->member_id);
    json_put_uint(&w, "term", atomic_load(&st->term));
    json_put_hex(&w, "vote", atomic_load(&st->vote));
    json_put_uint(&w, "commit", atomic_load(&st->commit));
    json_put_hex(&w, "lead", atomic_load(&st->lead));
    json_put_str(&w, "raftState", state < sizeof STATES / sizeof *STATES ? STATES[state] : "");
    json_put_uint(&w, "applied", atomic_load(&st->applied));
    json_begin_object(&w, "progress");
    /* A leader alone follows itself only: what is in its own log. */
    if (atomic_load(&st->leader)) {
        char id[MEMBER_ID_TEXT_BYTES];
        uint64_t last = atomic_load(&st->last);
        (void)member_id_text(s->member_id, id);
        json_begin_object(&w, id);
        json_put_uint(&w, "match", last);
        json_put_uint(&w, "next", last + 1);
        json_put_str(&w, "state", "StateReplicate");
        json_end_object(&w);
    }
    json_end_object(&w);
    json_put_hex(&w, "leadtransferee", 0);
    json_end_object(&w);
    return w.rc;
}

int server__vars(void *arg, struct buf *out)
{
    const struct server *s = arg;
    struct proc_stats process = {0};
    (void)proc_stats_read(&process); /* what cannot be read is 0 */
    int rc = buf_put_str(out, "{\n\"cmdline\": ");
    if (rc == 0) rc = put_words(s, out);
    if (rc == 0) rc = buf_printf(out, ",\n\"file_descriptor_limit\": %" PRIu64, process.max_fds);
    if (rc == 0)
        rc = buf_printf(out, ",\n\"memstats\": {\"Sys\":%" PRIu64 "}", process.resident_bytes);
    if (rc == 0) rc = buf_put_str(out, ",\n\"raft.status\": ");
    if (rc == 0) rc = put_raft(s, out);
    return rc < 0 ? rc : buf_put_str(out, "\n}\n");
}
