/* Delivers the responses of a watch; see watch_output.h. A record of the spool is a
 * `struct watch_delivery`, followed by the encoded response. */
#include "watch_output.h"

#include "cli/spool.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "pb/pack.h"
#include "pb/unpack.h"

static int64_t revision_of(const Mvccpb__Event *e)
{
    return e->kv->mod_revision;
}

bool watch_ends_revision(const Etcdserverpb__WatchResponse *r, size_t i)
{
    return i + 1 == r->n_events || revision_of(r->events[i + 1]) != revision_of(r->events[i]);
}

static int save(struct watch_output *o, const struct watch_delivery *d, int64_t revision,
                struct errmsg *em)
{
    return resume_save(&o->resume, d->cluster, revision, em) < 0 ? CLI_ERROR : CLI_OK;
}

static int run_commands(struct watch_output *o, const struct watch_delivery *d,
                        const Etcdserverpb__WatchResponse *r, struct errmsg *em)
{
    const struct cli_words *command = &d->target->command;
    int status = CLI_OK;
    for (size_t i = 0; command->count > 0 && i < r->n_events && status == CLI_OK; i++) {
        status = watch_run(o->ctl, command, r->events[i]);
        if (status != CLI_OK || !watch_ends_revision(r, i)) continue;
        follow_mark_events(&o->resume.mark, r->events, i + 1);
        status = save(o, d, revision_of(r->events[i]), em);
    }
    return status;
}

static int print_response(struct ctl *ctl, const Etcdserverpb__WatchResponse *r, bool is_notice,
                          struct errmsg *em)
{
    if (is_notice && ctl->printer.format != CLI_JSONL)
        cli_printf(&ctl->out, "progress notify: %lld\n", (long long)r->header->revision);
    int status = cli_print_watch(&ctl->printer, r, em);
    return cli_out_flush(&ctl->out) < 0 ? CLI_ERROR : status;
}

static int deliver(struct watch_output *o, const struct watch_delivery *d,
                   const Etcdserverpb__WatchResponse *r, struct errmsg *em)
{
    int status = CLI_OK;
    /* Takes back a progress notice that has overtaken these events, as one of upstream 3.4 can. */
    if (r->n_events > 0 && revision_of(r->events[0]) <= o->resume.revision)
        status = save(o, d, revision_of(r->events[0]) - 1, em);
    if (status == CLI_OK && d->prints) status = print_response(o->ctl, r, d->is_notice, em);
    if (status == CLI_OK) status = run_commands(o, d, r, em);
    if (status != CLI_OK) return status;
    follow_mark_events(&o->resume.mark, r->events, r->n_events);
    return save(o, d, d->position, em);
}

static int deliver_record(void *arg, struct bytes record)
{
    const struct pb_unpack_opts opts = {.bounds = &pb_bounds_own, .alias = true};
    struct watch_output *o = arg;
    struct watch_delivery d;
    struct arena arena;
    ProtobufCMessage *r = NULL;
    memcpy(&d, record.data, sizeof d);
    record = bytes_of(record.data + sizeof d, record.len - sizeof d);
    arena_init(&arena, &os_heap, SIZE_MAX / 2);
    const int rc =
        pb_unpack_opts(&etcdserverpb__watch_response__descriptor, record, &opts, &arena, &r, NULL);
    const int status = rc < 0 ? cli_fail_rc(&o->why, rc) : deliver(o, &d, (const void *)r, &o->why);
    arena_deinit(&arena);
    if (status != CLI_OK) {
        o->failed = true;
        client_interrupt(o->ctl->client);
    }
    return status;
}

/* With a resume file, a terminal gets no spool: each response costs several syncs, and the server
 * joins responses only while the watch waits. */
static bool needs_spool(const struct watch_output *o, const struct watch_target *t)
{
    return t->command.count > 0 || (o->resume.path == NULL && cli_out_may_block(&o->ctl->out));
}

int watch_output_put(struct watch_output *o, const struct watch_delivery *d,
                     const Etcdserverpb__WatchResponse *r, struct errmsg *em)
{
    if (o->spool == NULL && needs_spool(o, d->target))
        o->spool = cli_spool_new(&os_heap, deliver_record, o);
    if (o->spool == NULL) return deliver(o, d, r, em);
    struct buf record;
    buf_init(&record, &os_heap, SIZE_MAX / 2);
    int rc = buf_put(&record, d, sizeof *d);
    if (rc == 0) rc = pb_pack(&r->base, &record);
    int status = rc < 0 ? cli_fail_rc(em, rc) : CLI_OK;
    if (rc == 0 && cli_spool_put(o->spool, &record) != 0) status = watch_output_drain(o, em);
    buf_deinit(&record);
    return status;
}

int watch_output_drain(struct watch_output *o, struct errmsg *em)
{
    const int result = o->spool == NULL ? 0 : cli_spool_drain(o->spool);
    cli_spool_free(o->spool);
    o->spool = NULL;
    if (result < 0)
        return cli_fail(em, CLI_ERROR, "cannot queue events in %s: %s", file_temp_dir("/tmp"),
                        err_text(result));
    if (result != CLI_OK) *em = o->why;
    return result;
}
