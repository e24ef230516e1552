/* The results of changes to the cluster. As upstream, they have no fields or table format. */
#include <inttypes.h>

#include "print/members.h"
#include "print/print_int.h"

static void put_sentence(struct cli_printer *p, uint64_t id, const char *phrase,
                         const Etcdserverpb__ResponseHeader *header)
{
    cli_printf(p->out, "Member %16" PRIx64 " %s cluster %16" PRIx64 "\n", id, phrase,
               header == NULL ? 0 : header->cluster_id);
}

static void put_variables(struct cli_printer *p, const Etcdserverpb__MemberAddResponse *r,
                          const char *name, const char *urls)
{
    cli_printf(p->out, "\nETCD_NAME=\"%s\"\nETCD_INITIAL_CLUSTER=\"", name);
    const char *separator = "";
    for (size_t i = 0; i < r->n_members; i++) {
        const Etcdserverpb__Member *m = r->members[i];
        for (size_t k = 0; k < m->n_peerurls; k++) {
            cli_printf(p->out, "%s%s=%s", separator, m->id == r->member->id ? name : m->name,
                       m->peerurls[k]);
            separator = ",";
        }
    }
    cli_printf(p->out, "\"\nETCD_INITIAL_ADVERTISE_PEER_URLS=\"%s\"\n", urls);
    cli_put(p->out, "ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n");
}

int cli_print_member_added(struct cli_printer *p, const Etcdserverpb__MemberAddResponse *r,
                           const char *name, const char *urls, struct errmsg *em)
{
    if (r->member == NULL) return cli_fail(em, CLI_ERROR, "the response names no new member");
    Etcdserverpb__Member *added = r->member;
    const Etcdserverpb__MemberListResponse all = {
        .header = r->header, .n_members = r->n_members, .members = r->members};
    switch (p->format) {
    case CLI_SIMPLE:
        put_sentence(p, added->id, added->islearner ? "added as learner to" : "added to",
                     r->header);
        put_variables(p, r, name, urls);
        return CLI_OK;
    case CLI_JSON: json__members(p, &all, added); return CLI_OK;
    case CLI_PROTOBUF: return cli__protobuf(p, &r->base, em);
    case CLI_JSONL:
        jsonl__members(p, &(Etcdserverpb__MemberListResponse){.n_members = 1, .members = &added});
        return CLI_OK;
    case CLI_FIELDS:
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

int cli_print_member_change(struct cli_printer *p, const struct cli_member_change *change,
                            struct errmsg *em)
{
    if (p->format == CLI_FIELDS || p->format == CLI_TABLE) return cli__unsupported(p, em);
    /* These responses and that of MemberList are equal on the wire. */
    if (p->format != CLI_SIMPLE) return cli_print_members(p, &change->list, em);
    put_sentence(p, change->id, change->phrase, change->list.header);
    return CLI_OK;
}

static void put_transfer_line(struct cli_printer *p, uint64_t from, uint64_t to)
{
    struct json j = json__open(p->out);
    json__id(&j, "from", from, true);
    json__id(&j, "to", to, true);
    json__close_line(&j);
}

int cli_print_leader_moved(struct cli_printer *p, const Etcdserverpb__MoveLeaderResponse *r,
                           uint64_t from, uint64_t to, struct errmsg *em)
{
    switch (p->format) {
    case CLI_SIMPLE:
        cli_printf(p->out, "Leadership transferred from %" PRIx64 " to %" PRIx64 "\n", from, to);
        return CLI_OK;
    case CLI_JSON:
        json__members(p, &(Etcdserverpb__MemberListResponse){.header = r->header}, NULL);
        return CLI_OK;
    case CLI_PROTOBUF: return cli__protobuf(p, &r->base, em);
    case CLI_JSONL: put_transfer_line(p, from, to); return CLI_OK;
    case CLI_FIELDS:
    case CLI_TABLE: break;
    }
    return cli__unsupported(p, em);
}

int cli_print_downgrade(struct cli_printer *p, const Etcdserverpb__DowngradeResponse *r,
                        const char *action, struct errmsg *em)
{
    if (p->format == CLI_PROTOBUF) return cli__protobuf(p, &r->base, em);
    if (p->format == CLI_FIELDS || p->format == CLI_TABLE) return cli__unsupported(p, em);
    if (p->format == CLI_SIMPLE) {
        cli_printf(p->out, "Downgrade %s success, cluster version %s\n", action, r->version);
        return CLI_OK;
    }
    struct json j = json__open(p->out);
    if (p->format == CLI_JSON) json__header(&j, r->header, false);
    json__text(&j, "version", r->version);
    json__close_line(&j);
    return CLI_OK;
}
