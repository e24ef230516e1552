/* `etcd-server pod`: the commands of the chart's own pods. They are of no use elsewhere, so they
 * are hidden. */
#include <stdio.h>
#include <stdlib.h>

#include "../subcommands.h"
#include "base/err.h"
#include "os/disk.h"
#include "os/signal.h"
#include "os/thread.h"
#include "pod.h"
#include "pod_int.h"

#define STAY_PAUSE_NS (UINT64_C(10) * POD_PAUSE_NS)

struct flags {
    struct bytes name, common_name, hosts, account_dir, data_dir, pod_dir;
    struct bytes url, file, cert_file, key_file, ca_file;
    int64_t members, number;
    bool stay;
    struct subcommand_flags common;
};

#define AT(field) offsetof(struct flags, field)

static const struct cli_flag SETUP_FLAGS[] = {
    {"name", CLI_STRING, 0, AT(name), NULL, "name of the StatefulSet", NULL},
    {"members", CLI_INT, 0, AT(members), NULL, "number of its pods", NULL},
    {"common-name", CLI_STRING, 0, AT(common_name), NULL, "CommonName of the members", NULL},
    {"hosts", CLI_STRING, 0, AT(hosts), NULL, "names of the members; empty: make no Secrets", NULL},
    {"stay", CLI_BOOL, 0, AT(stay), NULL, "keep the mark up to date, and never exit", NULL},
    {"pod-dir", CLI_STRING, 0, AT(pod_dir), "/etc/etcd-pod", "as that of the members", NULL},
    {"account-dir", CLI_STRING, 0, AT(account_dir), "/var/run/secrets/kubernetes.io/serviceaccount",
     "directory of the service account's files", NULL}};

static const struct cli_flag SOURCE_FLAGS[] = {
    {"number", CLI_INT, 0, AT(number), NULL, "number of the restore", NULL},
    {"file", CLI_STRING, 0, AT(file), NULL, "the verified backup", NULL},
    {"listen-url", CLI_STRING, 0, AT(url), NULL, "URL to listen on", NULL},
    {"common-name", CLI_STRING, 0, AT(common_name), NULL, "CommonName of the members", NULL},
    {"cert-file", CLI_STRING, 0, AT(cert_file), NULL, "the members' certificate", NULL},
    {"key-file", CLI_STRING, 0, AT(key_file), NULL, "its private key", NULL},
    {"trusted-ca-file", CLI_STRING, 0, AT(ca_file), NULL, "its CA", NULL},
    SUBCOMMAND_SANDBOX_FLAG(AT(common))};

static const struct cli_flag OLD_DATA_FLAGS[] = {{"data-dir", CLI_STRING, 0, AT(data_dir),
                                                  "/var/lib/etcd/default",
                                                  "the member's data directory", NULL}};

static int status_of(int rc, struct errmsg *em)
{
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

static int set_up(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct flags *f = call->values;
    const char *host = getenv("KUBERNETES_SERVICE_HOST"), *port = getenv("KUBERNETES_SERVICE_PORT");
    struct config_list hosts = {NULL, 0};
    struct wal_path url;
    /* As process 1, the server exits with 0 at this signal. An evicted job has not succeeded. */
    (void)signal(SIGTERM, SIG_DFL);
    signals_init();
    if (host == NULL || port == NULL)
        return cli_fail(em, CLI_ERROR, "KUBERNETES_SERVICE_HOST is not set; run this in a pod");
    const bool is_ipv6 = strchr(host, ':') != NULL;
    (void)snprintf(url.text, sizeof url.text, "https://%s%s%s:%s", is_ipv6 ? "[" : "", host,
                   is_ipv6 ? "]" : "", port);
    if (f->hosts.len > 0 && config_split(call->program->arena, cli_text(f->hosts), &hosts) < 0)
        return cli_fail_rc(em, E_NOMEM);
    const struct pod_setup s = {.url = url.text,
                                .account_dir = cli_text(f->account_dir),
                                .pod_dir = cli_text(f->pod_dir),
                                .name = cli_text(f->name),
                                .common_name = cli_text(f->common_name),
                                .hosts = {hosts.items, hosts.count},
                                .members = f->members,
                                .log = subcommand_open_log(arg, LOG_INFO)};
    int rc = pod__set_up(&s, call->program->arena, em);
    if (rc == 0) rc = pod__mark(&s, em);
    while (rc == 0 && f->stay) {
        thread_pause(STAY_PAUSE_NS);
        rc = pod__mark(&s, em);
    }
    return status_of(rc, em);
}

/* Serves until a signal ends the process. */
static int serve_source(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct flags *f = call->values;
    const char *common_name = cli_text(f->common_name);
    const struct pod_listener_opts o = {.url = cli_text(f->url),
                                        .name = POD_SOURCE_NAME,
                                        .tls = {.cert_file = cli_text(f->cert_file),
                                                .key_file = cli_text(f->key_file),
                                                .ca_file = cli_text(f->ca_file),
                                                .allowed_names = {&common_name, 1}},
                                        .backup = cli_text(f->file)};
    struct pod_listener *l = NULL;
    if (f->number < 1 || f->ca_file.len == 0)
        return cli_fail(em, CLI_BAD_ARGS, "give a --number above 0, and --trusted-ca-file");
    struct disk_stat st;
    if (os_disk()->stat(os_disk()->arg, o.backup, &st) < 0 || st.is_dir)
        return cli_fail(em, CLI_BAD_ARGS, "%s is not a file; name one backup", o.backup);
    int rc = subcommand_confine(arg, &f->common, "", "", em);
    if (rc == 0)
        rc = pod__listen(&o, (struct health_pod_report){.number = (uint64_t)f->number}, &l, em);
    if (rc < 0) return status_of(rc, em);
    const struct log *log = subcommand_open_log(arg, LOG_INFO);
    LOG(log, LOG_INFO, "restore: offering the backup", LOGF_INT("number", f->number));
    for (;;)
        thread_pause(POD_PAUSE_NS);
}

static int delete_old_data(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct flags *f = call->values;
    return status_of(pod__delete_old_data(cli_text(f->data_dir), em), em);
}

static const struct cli_command SUBS[] = {
    {.name = "delete-old-data",
     .brief = "Delete the data that restores and rejoins have set aside",
     .rows = OLD_DATA_FLAGS,
     .row_count = sizeof OLD_DATA_FLAGS / sizeof *OLD_DATA_FLAGS,
     .values_bytes = sizeof(struct flags),
     .run = delete_old_data},
    {.name = "setup",
     .brief = "Make the certificates, end a roll that is stuck, and write the mark",
     .rows = SETUP_FLAGS,
     .row_count = sizeof SETUP_FLAGS / sizeof *SETUP_FLAGS,
     .values_bytes = sizeof(struct flags),
     .run = set_up},
    {.name = "source",
     .brief = "Offer a backup to the members for a restore",
     .rows = SOURCE_FLAGS,
     .row_count = sizeof SOURCE_FLAGS / sizeof *SOURCE_FLAGS,
     .values_bytes = sizeof(struct flags),
     .run = serve_source}};

const struct cli_command pod_command = {.name = "pod",
                                        .brief = "Run a job of the Helm chart",
                                        .hidden = true,
                                        .subs = SUBS,
                                        .sub_count = sizeof SUBS / sizeof *SUBS};
