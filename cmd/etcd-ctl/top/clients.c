/* The busiest clients in top. Only members of ours report them, and only to the role root. */
#include <stdio.h>
#include <stdlib.h>

#include "base/text.h"
#include "top.h"

enum {
    NS_PER_S = 1000 * 1000 * 1000,
    REQUEST_WEIGHT_BYTES = 4096, /* as the members rank them */
    USER_COLUMNS = 24,
    TEXT_BYTES = 64
};

void top_take_clients(struct top_member *m, const Etcdserverpb__StatusResponse *status)
{
    m->client_count = 0;
    for (size_t i = 0; status != NULL && i < status->n_busiestclients && i < TOP_CLIENTS_MAX; i++) {
        const Etcdserverpb__ClientLoad *load = status->busiestclients[i];
        if (load->nanoseconds == 0) continue;
        struct top_client *c = &m->clients[m->client_count++];
        double seconds = (double)load->nanoseconds / NS_PER_S;
        *c = (struct top_client){.requests = (double)load->requests / seconds,
                                 .bytes = (double)load->bytes / seconds};
        if (load->user.len > 0) {
            memcpy(c->user, load->user.data,
                   load->user.len < sizeof c->user ? load->user.len : sizeof c->user - 1);
        }
        (void)snprintf(c->host, sizeof c->host, "%s", load->host);
    }
}

static int busiest_first(const void *a, const void *b)
{
    const struct top_client *x = a;
    const struct top_client *y = b;
    double more = (y->requests - x->requests) * REQUEST_WEIGHT_BYTES + y->bytes - x->bytes;
    return (more > 0) - (more < 0);
}

/* Adds a member's row to those of the cluster; returns their new count. */
static size_t merge(struct top_client *all, size_t count, const struct top_client *c)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(all[i].user, c->user) != 0 || strcmp(all[i].host, c->host) != 0) continue;
        all[i].requests += c->requests;
        all[i].bytes += c->bytes;
        return count;
    }
    all[count] = *c;
    return count + 1;
}

static void put_client(const struct top_client *c, struct cli_out *out)
{
    char size[TEXT_BYTES];
    struct bytes user = bytes_str(c->user[0] != '\0' ? c->user : "-");
    size_t width = text_visible_width(user);
    text_size(c->bytes < 1e18 ? (uint64_t)c->bytes : UINT64_MAX, size);
    cli_put_visible(out, user);
    cli_printf(out, "%*s %10.0f %9s", width < USER_COLUMNS ? (int)(USER_COLUMNS - width) : 0, "",
               c->requests, size);
    cli_printf_visible(out, "  %s\n", c->host);
}

void top_draw_clients(const struct top_frame *f, struct cli_out *out)
{
    struct top_client all[DIAGNOSIS_MEMBERS_MAX * TOP_CLIENTS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < f->count; i++) {
        for (size_t k = 0; k < f->members[i].client_count; k++)
            count = merge(all, count, &f->members[i].clients[k]);
    }
    if (count == 0) return;
    qsort(all, count, sizeof *all, busiest_first);
    cli_printf(out, "\n%-*s %10s %9s  HOST\n", USER_COLUMNS, "USER", "REQUESTS/S", "BYTES/S");
    for (size_t i = 0; i < count && i < TOP_CLIENTS_MAX; i++)
        put_client(&all[i], out);
}

static void put_rate(struct json_writer *w, const char *name, double rate)
{
    char number[TEXT_BYTES];
    (void)snprintf(number, sizeof number, "%.6g", rate);
    json_put_raw(w, name, bytes_str(number));
}

void top_put_clients(const struct top_member *m, struct json_writer *w)
{
    json_begin_array(w, "clients");
    for (size_t i = 0; i < m->client_count; i++) {
        json_begin_object(w, NULL);
        json_put_str(w, "user", m->clients[i].user);
        json_put_str(w, "host", m->clients[i].host);
        put_rate(w, "requests_per_second", m->clients[i].requests);
        put_rate(w, "bytes_per_second", m->clients[i].bytes);
        json_end_object(w);
    }
    json_end_array(w);
}
