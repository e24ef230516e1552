/* The check of the certificates of the members, of their clients, and of the caller. */
#include <inttypes.h>
#include <stdio.h>

#include "diagnosis/diagnosis_int.h"

enum { NS_PER_S = 1000 * 1000 * 1000, S_PER_DAY = 24 * 60 * 60, DAYS_PER_400_YEARS = 146097 };

void diagnosis_note_expiry(struct diagnosis_expiry *e, int64_t at_s, struct bytes which)
{
    if (e->found && at_s >= e->at_s) return;
    e->found = true;
    e->at_s = at_s;
    errmsg_set(&e->which, "%.*s", (int)which.len, (const char *)which.data);
}

static int days_of_month(int64_t year, int month)
{
    static const int DAYS[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    const bool leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    return DAYS[month] + (month == 1 && leap);
}

struct date {
    char text[48];
};

/* Returns the day in UTC. The calendar repeats every 400 years, which bounds the loop. */
static struct date date_of(int64_t at_s)
{
    const int64_t days = at_s / S_PER_DAY - (at_s % S_PER_DAY < 0);
    const int64_t cycles = days / DAYS_PER_400_YEARS - (days % DAYS_PER_400_YEARS < 0);
    int64_t year = 1970 + 400 * cycles;
    int day = (int)(days - cycles * DAYS_PER_400_YEARS);
    int month = 0;
    while (day >= days_of_month(year, month)) {
        day -= days_of_month(year, month);
        month = (month + 1) % 12;
        year += month == 0;
    }
    struct date date;
    (void)snprintf(date.text, sizeof date.text, "%" PRId64 "-%02d-%02d", year, month + 1, day + 1);
    return date;
}

static void judge_expiry(struct diagnosis *d, const struct diagnosis_member *p,
                         const struct diagnosis_expiry *e, bool of_client,
                         struct diagnosis_expiry *first)
{
    if (!e->found) return;
    const int64_t left_s = e->at_s - d->now_s;
    const struct date date = date_of(e->at_s);
    diagnosis_note_expiry(first, e->at_s, bytes_str(date.text));
    if (left_s > d->limits->certificate_ns / NS_PER_S) return;
    if (of_client) { /* the cluster itself works, also after that date */
        diagnosis__find(d, DIAGNOSIS_WARNING, p,
                        "renew that client's certificate, and have it reconnect",
                        "a client's certificate %s on %s: %s", left_s < 0 ? "expired" : "expires",
                        date.text, e->which.text);
        return;
    }
    diagnosis__find(d, left_s < 0 ? DIAGNOSIS_BROKEN : DIAGNOSIS_WARNING, p,
                    "issue a new certificate and replace the file; new connections will use it",
                    "a certificate %s on %s: %s", left_s < 0 ? "expired" : "expires", date.text,
                    e->which.text);
}

/* Every member sends its certificate to clients; ours also list all of theirs as metrics. */
static void judge_member(struct diagnosis *d, size_t index, struct diagnosis_expiry *first)
{
    static const char OWN[] = "etcd_server_tls_certificate_expiry_timestamp_seconds";
    static const char CLIENTS[] = "etcd_server_tls_client_certificate_expiry_timestamp_seconds";
    const struct diagnosis_member *p = d->cluster->members[index];
    struct diagnosis_expiry e = d->answers[index].certificate;
    struct prom_sample sample;
    for (size_t at = 0; prom_next(p->metrics, OWN, &at, &sample);)
        diagnosis_note_expiry(&e, (int64_t)sample.value, sample.labels);
    judge_expiry(d, p, &e, false, first);
    for (size_t at = 0; prom_next(p->metrics, CLIENTS, &at, &sample);) {
        e.found = false;
        diagnosis_note_expiry(&e, (int64_t)sample.value, sample.labels);
        judge_expiry(d, p, &e, true, first);
    }
}

enum diagnosis_query diagnosis__certificates(struct diagnosis *d)
{
    struct diagnosis_expiry first = {.found = false};
    if (d->state->round == 0) return DIAGNOSIS_CERTIFICATES;
    judge_expiry(d, NULL, &d->own_certificate, false, &first);
    for (size_t i = 0; diagnosis__next_up(d, &i) != NULL;)
        judge_member(d, i - 1, &first);
    if (diagnosis_newest(d->cluster, false) != NULL)
        PASS(d, "%s%s", first.found ? "the first expires on " : "none was seen", first.which.text);
    return DIAGNOSIS_DONE;
}
