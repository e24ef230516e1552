/* import --dry-run: parses the input and lists its keys. Only --if-absent needs the server. */
#include <inttypes.h>

#include "../get_show.h"
#include "base/err.h"
#include "bulk.h"
#include "os/heap.h"

enum { RESPONSE_BYTES_MAX = 2 * INPUT_RECORD_BYTES_MAX };

static int exists(struct ctl *ctl, ProtobufCBinaryData key, bool *out, struct errmsg *em)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    ProtobufCMessage *answer = NULL;
    struct arena arena;
    range.key = key;
    range.count_only = true;
    arena_init(&arena, &os_heap, RESPONSE_BYTES_MAX);
    int status = ctl_call(ctl, ctl->client, &ctl_rpc_range, &range.base, &arena, &answer, em, NULL);
    if (status == CLI_OK) *out = ((const Etcdserverpb__RangeResponse *)(void *)answer)->count > 0;
    arena_deinit(&arena);
    return status;
}

static int list_next(struct ctl *ctl, struct bulk_in *in, struct get_show *show, bool *ended,
                     struct errmsg *em)
{
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;
    struct cli_pair pair;
    bool present = false;
    int rc = bulk_next(in, &pair, em);
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    *ended = rc == 0;
    if (rc <= 0) return rc < 0 ? CLI_BAD_INPUT : CLI_OK;
    if (pair.key.len == 0) return cli_fail(em, CLI_BAD_INPUT, "the key is empty");
    kv.key = (ProtobufCBinaryData){pair.key.len, (uint8_t *)(uintptr_t)pair.key.data};
    int status = in->o->condition == BULK_IF_ABSENT ? exists(ctl, kv.key, &present, em) : CLI_OK;
    return status != CLI_OK || present ? status : get_show_pair(show, &kv, em);
}

int bulk_dry_run(struct ctl *ctl, const struct bulk_opts *o, struct errmsg *em)
{
    struct bulk_in in;
    struct get_show show;
    int status = CLI_OK;
    if (ctl->printer.format != CLI_SIMPLE && ctl->printer.format != CLI_JSONL)
        return cli_fail(em, CLI_BAD_FEATURE, "`--dry-run` supports the formats simple and jsonl");
    get_show_only_keys(&ctl->printer);
    get_show_init(&show, &ctl->printer, BYTES_EMPTY);
    bulk_in_init(&in, o, &ctl->err);
    for (bool ended = false; !ended && status == CLI_OK;)
        status = list_next(ctl, &in, &show, &ended, em);
    if (status != CLI_OK) {
        errmsg_prefix(em, "%s %" PRIu64, bulk_record_name(&in), in.number);
    } else if (cli_out_flush(&ctl->out) == 0) {
        cli_printf(&ctl->err, "%" PRIu64 " key(s) would be written\n", show.count);
    }
    bulk_in_deinit(&in);
    get_show_deinit(&show);
    return status;
}
