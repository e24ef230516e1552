/* doctor: runs the checks once, and prints their findings. */
#include <string.h>

#include "base/err.h"
#include "doctor.h"
#include "os/heap.h"

enum { EXIT_WARNINGS = 1, EXIT_BROKEN = 2 };

static const struct {
    const char *name;
    const char *verdict; /* of a report whose worst finding has this severity */
    int exit_code;
} SEVERITIES[] = {[DIAGNOSIS_OK] = {"ok", "healthy", CLI_OK},
                  [DIAGNOSIS_SKIPPED] = {"skipped", "healthy", CLI_OK},
                  [DIAGNOSIS_WARNING] = {"warning", "warnings", EXIT_WARNINGS},
                  [DIAGNOSIS_BROKEN] = {"broken", "broken", EXIT_BROKEN}};

/* Scripts know the check of lineages as "history", so the JSON formats keep that name. */
static const char *shown_name(const char *check)
{
    return strcmp(check, "history") == 0 ? "lineage" : check;
}

static void print_text(struct cli_out *out, const struct diagnosis_finding *f)
{
    const struct diagnosis_member *p = f->member;
    cli_printf(out, "%-8s %-13s ", SEVERITIES[f->severity].name, shown_name(f->check));
    if (p != NULL) {
        bool both = p->name[0] != '\0' && p->endpoint[0] != '\0';
        cli_printf_visible(out, "%s%s%s: ", p->name, both ? " at " : "", p->endpoint);
    }
    cli_printf_visible(out, "%s\n", f->message.text);
    if (f->next_step != NULL) cli_printf(out, "%-8s next step: %s\n", "", f->next_step);
    if (f->severity >= DIAGNOSIS_WARNING)
        cli_printf(out, "%-8s see: troubleshooting.md#%s\n", "", f->entry);
}

static void put_json(struct json_writer *w, const struct diagnosis_finding *f)
{
    const struct diagnosis_member *p = f->member;
    json_begin_object(w, NULL);
    json_put_str(w, "check", f->check);
    json_put_str(w, "severity", SEVERITIES[f->severity].name);
    if (p != NULL && p->id != 0) {
        json_put_str(w, "member", p->name);
        json_put_hex(w, "id", p->id);
    }
    if (p != NULL) json_put_str(w, "endpoint", p->endpoint);
    json_put_str(w, "message", f->message.text);
    if (f->next_step != NULL) json_put_str(w, "next_step", f->next_step);
    json_end_object(w);
}

static void print_skipped(struct cli_out *out, const struct diagnosis *d)
{
    for (size_t i = 0; i < d->skipped_count; i++)
        cli_printf(out, "%s%s", i == 0 ? "\nnot checked, or only in part: " : ", ",
                   shown_name(d->skipped[i]));
}

static void put_skipped(struct json_writer *w, const struct diagnosis *d)
{
    json_begin_array(w, "skipped");
    for (size_t i = 0; i < d->skipped_count; i++)
        json_put_str(w, NULL, d->skipped[i]);
    json_end_array(w);
}

/* Prints the report and returns its exit code. */
static int report(const struct cli_printer *printer, const struct diagnosis *d)
{
    const struct diagnosis_finding *findings = (const void *)d->findings.data;
    const size_t count = d->findings.len / sizeof *findings;
    enum diagnosis_severity worst = DIAGNOSIS_OK;
    struct json_writer w = cli_json_writer(printer->out);
    if (printer->format == CLI_JSON) {
        json_begin_object(&w, NULL);
        json_begin_array(&w, "findings");
    }
    for (size_t i = 0; i < count; i++) {
        if (findings[i].severity > worst) worst = findings[i].severity;
        if (printer->format == CLI_SIMPLE) {
            print_text(printer->out, &findings[i]);
        } else {
            put_json(&w, &findings[i]);
        }
        if (printer->format == CLI_JSONL) json_end_line(&w);
    }
    if (printer->format == CLI_JSON) {
        json_end_array(&w);
        put_skipped(&w, d);
        json_put_str(&w, "status", SEVERITIES[worst].verdict);
        cli_json_end(printer->out, &w);
    } else if (printer->format == CLI_SIMPLE) {
        print_skipped(printer->out, d);
        cli_printf(printer->out, "\nstatus: %s\n", SEVERITIES[worst].verdict);
    } else {
        cli_json_done(printer->out, &w);
    }
    return SEVERITIES[worst].exit_code;
}

static int check_settings(struct ctl *ctl, struct cli_call *call, struct errmsg *em)
{
    const struct diagnosis_limits *l = call->values;
    if (call->args.count > 0)
        return cli_fail(em, CLI_BAD_ARGS, "doctor takes no arguments; use --endpoints");
    if (l->lag_entries < 0 || l->reclaimable_bytes < 0 || l->sync_ns < 0 || l->peer_ns < 0 ||
        l->certificate_ns < 0)
        return cli_fail(em, CLI_BAD_ARGS, "the limits of doctor must not be negative");
    int status = ctl_settings(ctl, call, em);
    enum cli_format format = ctl->printer.format;
    if (status != CLI_OK || format == CLI_SIMPLE || format == CLI_JSON || format == CLI_JSONL)
        return status;
    return cli_fail(em, CLI_BAD_FEATURE, "doctor supports the formats simple, json and jsonl");
}

static int examine(struct survey *s, const struct diagnosis_limits *limits, struct errmsg *em)
{
    const struct diagnosis_cluster facts = survey_facts(s);
    struct diagnosis *d = diagnosis_new(&os_heap, &facts, limits);
    if (d != NULL) doctor_examine(s, d);
    const int rc = d == NULL ? E_NOMEM : d->rc;
    const int status = rc < 0 ? EXIT_BROKEN : report(&s->ctl->printer, d);
    if (rc < 0) (void)cli_fail_rc(em, rc);
    diagnosis_free(d);
    return status;
}

static int ctl_doctor(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    struct survey survey = {.count = 0};
    ctl->quiet_connects = true;
    int status = check_settings(ctl, call, em);
    if (status == CLI_OK) status = survey_init(&survey, ctl, em);
    survey.diagnoses_logins = true;
    if (status == CLI_OK) status = survey_refresh(&survey, em);
    if (status == CLI_OK) {
        status = examine(&survey, call->values, em);
    } else if (status == EXIT_WARNINGS) {
        status = EXIT_BROKEN; /* without a report, 1 would promise too much */
    }
    survey_deinit(&survey);
    return status;
}

/* --- command table ---------------------------------------------------------------------------- */

#define AT(field) offsetof(struct diagnosis_limits, field)
static const struct cli_flag DOCTOR_ROWS[] = {
    {"max-lag", CLI_INT, 0, AT(lag_entries), "1000",
     "warn if a member is behind by more than this many raft entries", NULL},
    {"max-reclaimable-bytes", CLI_INT, 0, AT(reclaimable_bytes), "100000000",
     "warn if a store has more free bytes than this, and is at least half free", NULL},
    {"max-sync-latency", CLI_DURATION, 0, AT(sync_ns), "10ms",
     "warn if the 99th percentile of recent WAL syncs exceeds this", NULL},
    {"max-peer-latency", CLI_DURATION, 0, AT(peer_ns), "100ms",
     "warn if a round trip between two members takes longer than this", NULL},
    {"strict", CLI_BOOL, 0, AT(strict), "false", "warn if a check is skipped", NULL},
    {"min-cert-validity", CLI_DURATION, 0, AT(certificate_ns), "720h",
     "warn if a certificate expires within this time", NULL}};

const struct cli_command ctl_doctor_command = {
    .name = "doctor",
    .brief = "Check a cluster and suggest the next steps",
    .details =
        "Check all members of a cluster: reachability, leader, versions, raft lag, lineage, "
        "hashes, auth revisions, member lists, alarms, each member's condition, quota, "
        "reclaimable space, WAL sync latency, peer URLs and latency, certificates, and whether "
        "root has an empty password.\n\n"
        "For each problem, the report gives the next step, and names an entry of the "
        "manual, which is installed in share/doc/etcd-c. The checks change nothing, but "
        "comparing the hashes reads each member's store once.\n\n"
        "The exit code is 0 if the cluster is healthy, 1 with warnings, and 2 if it is "
        "broken or unreachable. The formats are simple, json and jsonl.\n\n"
        "Examples:\n"
        "  etcd-ctl doctor\n"
        "  etcd-ctl doctor -w json | jq '.findings[] | select(.severity != \"ok\")'",
    .group = CTL_GROUP_CLUSTER,
    .rows = DOCTOR_ROWS,
    .row_count = sizeof DOCTOR_ROWS / sizeof *DOCTOR_ROWS,
    .values_bytes = sizeof(struct diagnosis_limits),
    .exact = true,
    .run = ctl_doctor,
};
