/* Inside pod/. Unless stated otherwise, a function borrows its arguments for the call, blocks, and
 * belongs to the main thread. */
#ifndef ETCD_SERVER_POD_POD_INT_H
#define ETCD_SERVER_POD_POD_INT_H

#include "base/buf.h"
#include "base/log.h"
#include "config/config.h"
#include "health/pod.h"
#include "tls/tls.h"
#include "wal/wal_fs.h"

enum {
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

struct pod_listener_opts {
    const char *url, *name;
    struct tls_opts tls;
    const char *backup; /* a file to serve too, or NULL */
};

struct pod_listener;

/* Gives a listener that serves `first` from a thread of its own, until the process ends. Borrows
 * what `o` points to for that long. Errors: as net_listen(), tls_context_load(), thread_start(). */
int pod__listen(const struct pod_listener_opts *o, struct health_pod_report first,
                struct pod_listener **out, struct errmsg *em);

/* Replaces the report that the listener serves. */
void pod__publish(struct pod_listener *l, struct health_pod_report report);

/* Returns the report of `name`. Without one, `answered` is false and `why` has the reason. */
struct health_pod_report pod__ask(const char *name, const char *url, struct tls_context *tls,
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

/* Reads the number in a file's first line. Returns 1, or 0 with `*out` at 0 if the file is missing.
 * Errors: E_INVAL; as small_file_check(); those of the disk. */
int pod__read_number(const char *path, uint64_t *out, struct errmsg *em);

/* The same for the file `name` in `dir`. */
int pod__read_setting(const char *dir, const char *name, uint64_t *out, struct errmsg *em);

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
 * (old_data.c). Errors: E_NOENT `data_dir` is missing, so nothing is deleted; those of the disk. */
int pod__delete_old_data(const char *data_dir, struct errmsg *em);

/* --- child processes (pod.c, hold.c, auth.c) -------------------------------------------------- */

/* Runs the program words[0], which lies beside this one or in PATH. Its standard input is the file
 * `input`, and its output is appended to `output`. Returns 0 if it has exited with 0.
 * Errors: E_IO, with that output in `em`. */
int pod__run(const char *const *words, const char *input, struct buf *output, struct errmsg *em);

/* Returns 0 once the member may start (health/pod.h). Errors: E_CONFIG; those of the disk. */
int pod__hold(const struct config *c, const struct log *log, struct errmsg *em);

/* Reports for a running member, and returns 0 once it must stop.
 * Errors: as pod__hold(). */
int pod__watch(const struct config *c, const struct log *log, struct errmsg *em);

/* Returns once the cluster behind `endpoint` has authentication enabled. */
void pod__enable_auth(const struct config *c, const char *endpoint, const struct log *log);

/* --- Kubernetes' API (api.c, setup.c, mark.c) ------------------------------------------------- */

struct pod_setup {
    const char *url;         /* of the API server */
    const char *account_dir; /* has the files token, ca.crt and namespace */
    const char *pod_dir;     /* as the members' --pod-dir */
    const char *name;        /* of the StatefulSet */
    const char *common_name;
    struct tls_list hosts; /* of the members' certificate, *.DOMAIN first; empty: no Secrets */
    int64_t members;
    const struct log *log;
};

struct pod_api {
    const struct pod_setup *s;
    struct alloc alloc; /* of an arena, so nothing is freed */
    struct tls_context *tls;
    struct wal_path ca; /* `tls` borrows it */
    struct buf token, namespace;
};

struct pod_object {
    const char *group, *kind;
    const char *prefix, *suffix; /* its name is the StatefulSet's between these */
};

#define POD_STATEFULSET ((struct pod_object){"apis/apps", "statefulsets", "", ""})

enum { POD_FOUND = 1 };

/* Borrows `s` and `arena` until pod__api_close(), which follows an error too.
 * Errors: those of the disk; as tls_context_new(). */
int pod__api_open(struct pod_api *a, const struct pod_setup *s, struct arena *arena,
                  struct errmsg *em);
void pod__api_close(struct pod_api *a);

/* Returns an empty buffer in the arena, which can hold any object. */
struct buf pod__new_buf(const struct pod_api *a);

/* Returns POD_FOUND with the response's body in `*out`, or 0 if there is no such object.
 * Errors: E_IO the API has refused the request; as pod__call(). */
int pod__request(const struct pod_api *a, const char *method, struct pod_object o,
                 struct bytes body, struct bytes *out, struct errmsg *em);

/* Returns 0 once the mark (health/pod.h) is up to date, which may need ready pods.
 * Errors: E_INVAL the mark or a setting is not a number; as pod__api_open(), pod__request(). */
int pod__mark(const struct pod_setup *s, struct errmsg *em);

/* Makes the Secrets that are missing, and replaces the outdated pods of a StatefulSet that has no
 * ready one. Errors: E_IO the API has refused a request; E_CONFIG the Secrets or the StatefulSet
 * contradict `s`; E_AGAIN the StatefulSet has no status yet; as pod__call(), tls_issue(). */
int pod__set_up(const struct pod_setup *s, struct arena *arena, struct errmsg *em);

#endif
