/* Turns the status and the metrics of each member into the figures of top. */
#include "os/clock.h"
#include "top.h"

enum {
    NS_PER_S = 1000 * 1000 * 1000,
    COUNT_SPARE_S = 30 /* members go on counting clients although a sample is this late */
};

static double requests(const struct probe *p, const char *method_label)
{
    return prom_sum(p->facts.metrics, "grpc_server_started_total", method_label);
}

static void measure(void *arg, struct probe *p, size_t index)
{
    struct top_counters *c = (struct top_counters *)arg + index;
    if (p->facts.status->leader != 0) (void)probe_read(p);
    probe_fetch_metrics(p);
    if (p->facts.metrics.len == 0) return;
    c->at_ns = ctl_now_ns();
    c->reads = requests(p, "grpc_method=\"Range"); /* and RangeStream */
    c->writes = requests(p, "grpc_method=\"Put\"") + requests(p, "grpc_method=\"DeleteRange\"") +
                requests(p, "grpc_method=\"Txn\"");
    c->syncs = prom_sum(p->facts.metrics, "etcd_disk_wal_fsync_duration_seconds_count", "");
    c->sync_s = prom_sum(p->facts.metrics, "etcd_disk_wal_fsync_duration_seconds_sum", "");
}

static const char *role_of(const struct probe *p)
{
    if (p->facts.status == NULL) return p->facts.endpoint[0] == '\0' ? "unstarted" : "down";
    if (p->facts.status->leader == 0) return "no-leader";
    if (p->facts.status->islearner) return "learner";
    return p->facts.status->leader == p->facts.id ? "leader" : "follower";
}

/* Counters that have fallen belong to a member that has restarted, and give no rate. */
static void set_rates(struct top_member *m, const struct top_counters *now, bool has_read)
{
    const struct top_counters *before = &m->counters;
    if (now->at_ns == 0 || before->at_ns == 0 || now->reads < before->reads ||
        now->writes < before->writes)
        return;
    double seconds = (double)(now->at_ns - before->at_ns) / NS_PER_S;
    double reads = now->reads - before->reads - (has_read ? 1 : 0); /* without top's own */
    m->samples[TOP_READS][0] = reads > 0 ? reads / seconds : 0;
    m->samples[TOP_WRITES][0] = (now->writes - before->writes) / seconds;
    if (now->syncs > before->syncs)
        m->samples[TOP_SYNC_S][0] = (now->sync_s - before->sync_s) / (now->syncs - before->syncs);
}

static void advance(struct top_member *m, const struct probe *p, const struct top_counters *now)
{
    for (size_t f = 0; f < TOP_FIGURES; f++) {
        memmove(&m->samples[f][1], &m->samples[f][0], (TOP_SAMPLES - 1) * sizeof(double));
        m->samples[f][0] = -1;
    }
    memcpy(m->name, p->facts.name, sizeof m->name);
    memcpy(m->endpoint, p->facts.endpoint, sizeof m->endpoint);
    m->role = role_of(p);
    m->build = now->at_ns != 0 ? diagnosis_build(p->facts.metrics)
                               : (struct diagnosis_build){"", ""};
    m->short_of_memory = now->at_ns != 0 &&
                         prom_sum(p->facts.metrics, "etcd_server_memory_shedding", "") > 0;
    if (m->short_of_memory) diagnosis_memory_text(p->facts.metrics, m->memory_use);
    set_rates(m, now, p->facts.serves);
    m->counters = *now;
    top_take_clients(m, p->facts.status);
    if (p->facts.serves) m->samples[TOP_READ_S][0] = (double)p->read_ns / NS_PER_S;
    if (p->facts.status == NULL) return;
    m->samples[TOP_SIZE][0] = (double)p->facts.status->dbsize;
    m->samples[TOP_IN_USE][0] = (double)p->facts.status->dbsizeinuse;
}

/* Puts the row of member `id` at `index`. Its samples are lost only if the frame is full. */
static struct top_member *place_member(struct top_frame *f, size_t index, uint64_t id)
{
    struct top_member row = {.id = id};
    size_t at = index;
    while (at < f->count && f->members[at].id != id)
        at++;
    if (at < f->count) {
        row = f->members[at];
    } else {
        for (size_t i = 0; i < (size_t)TOP_FIGURES * TOP_SAMPLES; i++)
            row.samples[i / TOP_SAMPLES][i % TOP_SAMPLES] = -1;
        at = f->count < DIAGNOSIS_MEMBERS_MAX ? f->count++ : index;
    }
    if (at != index) f->members[at] = f->members[index];
    f->members[index] = row;
    return &f->members[index];
}

int top_sample(struct top *t, struct errmsg *em)
{
    struct top_counters counters[DIAGNOSIS_MEMBERS_MAX] = {{0}};
    struct survey *s = &t->survey;
    struct top_frame *f = &t->frame;
    t->due_ns = ctl_now_ns() + t->interval_ns;
    uint64_t count_s = 2 * (t->interval_ns / NS_PER_S) + COUNT_SPARE_S;
    s->count_clients_s = count_s < UINT32_MAX ? (uint32_t)count_s : UINT32_MAX;
    int status = survey_refresh(s, em);
    if (status != CLI_OK) return status;
    const struct probe *newest = survey_newest(s, false);
    if (newest == NULL && f->number == 0) {
        if (s->probes[0]->facts.rc < 0)
            (void)ctl_fail_as(s->ctl, CLI_ERROR, s->probes[0]->facts.rc, em);
        return cli_fail(em, CLI_BAD_CONNECTION, "no member responds: %s: %.512s",
                        s->probes[0]->facts.endpoint, s->probes[0]->facts.why.text);
    }
    survey_each(s, measure, counters);
    f->up = 0;
    for (size_t i = 0; i < s->count; i++) {
        advance(place_member(f, i, s->probes[i]->facts.id), s->probes[i], &counters[i]);
        f->up += s->probes[i]->facts.status != NULL;
    }
    f->count = s->count;
    f->number++;
    f->time_s = os_clock.wall_ns(os_clock.arg) / NS_PER_S;
    f->cluster_id = s->cluster_id;
    if (newest == NULL) return CLI_OK;
    f->term = newest->facts.status->raftterm;
    f->revision = newest->facts.status->header->revision;
    return CLI_OK;
}

uint64_t top_pause_ns(const struct top *t)
{
    uint64_t now_ns = ctl_now_ns();
    return t->due_ns > now_ns ? t->due_ns - now_ns : 0;
}
