/* Inside pod/. Unless stated otherwise, a function borrows its arguments for the call, blocks, and
 * belongs to the main thread. */
#ifndef ETCD_SERVER_POD_POD_INT_H
#define ETCD_SERVER_POD_POD_INT_H

#include "base/buf.h"
#include "base/log.h"
#include "config/config.h"
#include "tls/tls.h"
#include "wal/wal_fs.h"

enum {
    POD_MEMBERS_MAX = 16,
    POD_TEXT_BYTES_MAX = 16 * 1024, /* of a report, and of a file of settings */
    POD_PAUSE_NS = 500 * 1000 * 1000
};

/* --- calls (call.c) --------------------------------------------------------------------------- */

struct pod_call {
    const char *url;
    struct tls_context *tls;
    struct bytes request;
    struct buf *response; /* NULL: the response is written to `fd` */
    int fd;
    uint64_t silence_ms;
};

/* Sends the request, and receives until the other side closes the connection.
 * Errors: E_DEADLINE_EXCEEDED; those of net_handler.closed(), buf_put() and file_write_fd(). */
int pod__call(const struct pod_call *call, struct errmsg *em);

/* Returns the text of the string or number at `path`, a list of keys that ends with NULL. The
 * result points into `json`, keeps any escapes, and is empty if there is no such value. */
struct bytes pod__json_at(struct bytes json, const char *const *path);
#define POD_JSON_AT(json, ...) pod__json_at(json, (const char *const[]){__VA_ARGS__, NULL})

/* --- reports (report.c) ----------------------------------------------------------------------- */

#define POD_SOURCE_NAME "source"

/* What a pod, or the source of the backup, says about itself. */
struct pod_report {
    bool answered;
    bool has_data;
    uint64_t number; /* of the restore from which the data descends; 0: none */
    /* The first pod's attempt at the restore `attempt_number`. Another pod repeats its random ID as
     * the promise not to serve. */
    uint64_t attempt_id, attempt_number;
};

struct pod_listener_opts {
    const char *url, *name;
    struct tls_opts tls;
    const char *backup; /* a file to serve too, or NULL */
};

struct pod_listener;

/* Gives a listener that serves `first` from a thread of its own, until the process ends. Borrows
 * what `o` points to for that long. Errors: as net_listen(), tls_context_load(), thread_start(). */
int pod__listen(const struct pod_listener_opts *o, struct pod_report first,
                struct pod_listener **out, struct errmsg *em);

/* Replaces the report that the listener serves. */
void pod__publish(struct pod_listener *l, struct pod_report report);

/* Returns the report of `name`. Without one, `answered` is false and `why` has the reason. */
struct pod_report pod__ask(const char *name, const char *url, struct tls_context *tls,
                           struct errmsg *why);

/* Writes the source's backup to `path`. The file's own SHA-256 shows whether it is whole.
 * Errors: as pod__call(). */
int pod__download(const char *url, struct tls_context *tls, const char *path, struct errmsg *em);

/* --- the volume (volume.c) -------------------------------------------------------------------- */

/* These lie beside the data directory, and are named after it. */
#define POD_NUMBER   ".restore-number"
#define POD_PROMISE  ".restore-promise"
#define POD_NEXT     ".restore-data"
#define POD_DOWNLOAD ".restore-download"
#define POD_AUTH     ".auth-enabled"

/* Returns the path of the data directory with `suffix`. */
struct wal_path pod__path(const struct config *c, const char *suffix);

/* These two return false only if the file, or a store or WAL, is known to be absent. */
bool pod__exists(const struct config *c, const char *suffix);
bool pod__has_data(const struct config *c);

/* Reads a file with a number. Returns 1, or 0 with `*out` at 0 if the file is missing.
 * Errors: E_INVAL; those of the disk. */
int pod__read_number(const char *path, uint64_t *out, struct errmsg *em);

/* These two are durable. A missing file is not an error. Errors: those of the disk. */
int pod__write_number(const struct config *c, const char *suffix, uint64_t number,
                      struct errmsg *em);
int pod__remove(const struct config *c, const char *suffix, struct errmsg *em);

/* Sets the data directory aside, puts POD_NEXT or an empty directory in its place, and records
 * `number`. Errors: those of the disk; pod__recover() then finishes it, if it has begun. */
int pod__install(const struct config *c, uint64_t number, const struct log *log, struct errmsg *em);

/* Finishes an interrupted installation, and deletes what an abandoned restore has left.
 * Errors: those of the disk. */
int pod__recover(const struct config *c, const struct log *log, struct errmsg *em);

/* Deletes each `data_dir`.replaced.N and `data_dir`/member.replaced.N, and prints their paths
 * (old_data.c). Errors: E_NOENT `data_dir` is missing, and nothing is deleted; those of the disk. */
int pod__delete_old_data(const char *data_dir, struct errmsg *em);

/* --- child processes (pod.c, restore.c, auth.c) ----------------------------------------------- */

/* Runs the program words[0], which lies beside this one or in PATH. Its standard input is the file
 * `input`, and its output is appended to `output`. Returns 0 if it has exited with 0.
 * Errors: E_IO, with that output in `em`. */
int pod__run(const char *const *words, const char *input, struct buf *output, struct errmsg *em);

/* Returns 0 once the member may start, after any restore. Errors: E_CONFIG; those of the disk. */
int pod__hold(const struct config *c, const struct log *log, struct errmsg *em);

/* Reports for a running member, and returns 0 once a restore needs it to stop.
 * Errors: as pod__hold(). */
int pod__watch(const struct config *c, const struct log *log, struct errmsg *em);

/* Returns once the cluster behind `endpoint` has authentication enabled. */
void pod__enable_auth(const struct config *c, const char *endpoint, const struct log *log);

/* --- Kubernetes' API (setup.c) ---------------------------------------------------------------- */

struct pod_setup {
    const char *url;         /* of the API server */
    const char *account_dir; /* has the files token, ca.crt and namespace */
    const char *name;        /* of the StatefulSet */
    const char *common_name;
    struct tls_list hosts; /* of the members' certificate, *.DOMAIN first; empty: no Secrets */
    int64_t members;
    const struct log *log;
};

/* Makes the Secrets that are missing, and replaces the outdated pods of a StatefulSet that has no
 * ready one. Errors: E_IO the API has refused a request; E_CONFIG the Secrets or the StatefulSet
 * contradict `s`; E_AGAIN the StatefulSet has no status yet; as pod__call(), tls_issue(). */
int pod__set_up(const struct pod_setup *s, struct arena *arena, struct errmsg *em);

#endif
