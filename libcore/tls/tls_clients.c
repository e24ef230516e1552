/* The soonest expiries among a listener's clients; see tls/clients.h.
 *
 * Open connections keep their own records, so a client that stays connected for a year is not lost
 * when others fill the table for a while. */
#include <string.h>

#include "base/prom.h"
#include "tls/tls_int.h"

static struct tls_client *find(struct tls_client_table *table, const struct tls_client *c)
{
    for (size_t i = 0; i < table->count; i++) {
        if (strcmp(table->rows[i].subject, c->subject) == 0) return &table->rows[i];
    }
    return NULL;
}

/* Keeps the sooner expiry of a subject. A full table gives up the row that expires last. */
static void offer(struct tls_client_table *table, const struct tls_client *c)
{
    struct tls_client *row = find(table, c);
    if (row == NULL && table->count < TLS_CLIENTS_MAX) {
        table->rows[table->count++] = *c;
        return;
    }
    if (row == NULL) {
        row = table->rows;
        for (size_t i = 1; i < table->count; i++) {
            if (table->rows[i].expires_s > row->expires_s) row = &table->rows[i];
        }
    }
    if (c->expires_s < row->expires_s) *row = *c;
}

static void forget_old(struct tls_client_table *table, int64_t now_s)
{
    for (size_t i = table->count; i > 0; i--) {
        if (now_s - table->rows[i - 1].seen_s > TLS_CLIENT_KEPT_S)
            table->rows[i - 1] = table->rows[--table->count];
    }
}

/* A connection that closes must not bring back a certificate that has been renewed since. */
static void remember(struct tls_client_table *table, struct tls_client *c, int64_t now_s,
                     bool is_newest)
{
    c->seen_s = now_s;
    forget_old(table, now_s);
    struct tls_client *row = find(table, c);
    if (row == NULL) {
        offer(table, c);
    } else if (is_newest || row->expires_s == c->expires_s) {
        *row = *c;
    }
}

void tls__client_arrives(struct tls_context *t, struct tls_client *c, int64_t now_s)
{
    mutex_lock(&t->mutex);
    list_push_back(&t->connected, &c->link);
    remember(&t->recent, c, now_s, true);
    mutex_unlock(&t->mutex);
}

void tls__client_leaves(struct tls_context *t, struct tls_client *c, int64_t now_s)
{
    mutex_lock(&t->mutex);
    list_remove(&c->link);
    remember(&t->recent, c, now_s, false);
    mutex_unlock(&t->mutex);
}

int tls_clients_put_expiry(struct tls_context *t, const char *name, const char *listener,
                           int64_t now_s, struct buf *out)
{
    if (t == NULL) return 0;
    mutex_lock(&t->mutex);
    struct tls_client_table soonest = t->recent;
    forget_old(&soonest, now_s);
    for (struct list *at = t->connected.next; at != &t->connected; at = at->next)
        offer(&soonest, LIST_OBJECT(at, struct tls_client, link));
    mutex_unlock(&t->mutex);
    int rc = 0;
    for (size_t i = 0; i < soonest.count && rc == 0; i++) {
        const struct tls_client *c = &soonest.rows[i];
        if (c->expires_s == INT64_MAX) continue;
        rc = prom_put_count(out, name, PROM_LABELS("listener", listener, "subject", c->subject),
                            (uint64_t)c->expires_s);
    }
    return rc;
}
