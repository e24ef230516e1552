/* etcd-ctl: what its commands share. */
#ifndef ETCD_CTL_CTL_H
#define ETCD_CTL_CTL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/errmsg.h"
#include "base/upstream.h"
#include "cli/command.h"
#include "cli/kv.h"
#include "cli/out.h"
#include "client/client.h"
#include "os/clock.h"
#include "print/print.h"

#define CTL_VERSION    UPSTREAM_VERSION
#define CTL_ENV_PREFIX "ETCDCTL"

/* Values of the flags that every command takes (globals.c). */
struct ctl_globals {
    struct bytes context;
    struct cli_words endpoints;
    bool debug, hex, strict_exit;
    bool insecure_transport, insecure_discovery, insecure_skip_verify;
    struct bytes write_out, error_format, json_ids;
    struct bytes cert, key, cacert;
    struct bytes token, user, password, password_file;
    int64_t password_fd; /* -1: none */
    struct bytes discovery_srv, discovery_srv_name;
    int64_t dial_timeout_ns, command_timeout_ns;
    int64_t keepalive_time_ns, keepalive_timeout_ns;
    int64_t max_request_bytes, max_recv_bytes;
};

enum { CTL_GLOBAL_ROWS = 27 };
extern const struct cli_flag ctl_global_rows[CTL_GLOBAL_ROWS];

/* The code that goes with the text of a run's error, for --strict-exit and --error-format. */
struct ctl_error {
    const struct errmsg *em; /* the run's; set by ctl_settings() */
    int rc;                  /* of the request that has failed; 0: none has */
    enum grpc_code code;
};

struct ctl_login {
    const char *user, *password; /* NULL: none */
    const char *file;            /* that gave the password, and is read again; may be NULL */
};

/* One run of the program. */
struct ctl {
    struct ctl_globals globals;
    struct arena arena;         /* for the run */
    struct arena transient;     /* see struct ctl_rpc */
    struct cli_out out, err;    /* the standard streams */
    struct cli_printer printer; /* set by ctl_settings() */
    char **shown_words;         /* the arguments as the process list shows them; ends with NULL */
    bool timeout_given;         /* --command-timeout, or its variable */
    struct ctl_login login;     /* set by ctl_settings() */
    int password_fd;            /* from which that password was read; 0 also stands for none */
    struct bytes piped_line;    /* that a prompt has read from a pipe or file, untrimmed */
    bool doubts_piped_line;     /* it may have been a line of a .env file instead */
    bool prompts_aside;         /* on standard error; set by ctl_settings() */
    struct client *client;      /* of ctl_connect(); NULL before */
    bool shares_tls;            /* further clients use the TLS context of that one */
    bool quiet_connects;        /* the command reports failures to connect itself */
    bool never_prompts;         /* a missing password is an error */
    /* The reason of a failure that the command has printed itself, for ctl_finish(). */
    struct errmsg cause;
    int cause_rc;              /* of a request, or 0 */
    enum grpc_code cause_code; /* of that request, since `cause_rc` stands for several */
    struct ctl_error *error;   /* written by the holder of the run's errmsg */
};

/* The headings of help. */
enum {
    CTL_GROUP_KV,
    CTL_GROUP_CLUSTER,
    CTL_GROUP_CONCURRENCY,
    CTL_GROUP_AUTH,
    CTL_GROUP_UTILITY,
    CTL_GROUPS
};
extern const char *const ctl_groups[CTL_GROUPS];

/* Each top-level command is defined, with its flags and subcommands, in the file that runs it. */
#define COMMAND(name) extern const struct cli_command ctl_##name##_command;
#include "commands.def"
#undef COMMAND

/* Returns the root of the command tree, in static storage. Call it before any thread starts. */
const struct cli_command *ctl_root(void);

/* --- settings and client (client.c) ------------------------------------------------------------- */

/* Completes the settings: environment, files of TLS, credentials (may ask), output format, in upstream's order. Returns
 * an exit code. */
int ctl_settings(struct ctl *ctl, struct cli_call *call, struct errmsg *em);

/* The step of ctl_settings() that looks up --discovery-srv and trims the endpoints. */
int ctl_resolve_endpoints(struct ctl *ctl, struct errmsg *em);

/* Returns whether `url`, which is not among the endpoints that the user gave, would get a password
 * or token without the TLS that one of those has. Any thread. */
bool ctl_drops_tls(const struct ctl *ctl, const char *url);

/* Returns the first client URL of `m` that keeps TLS, or else its first one; "" without any. */
const char *ctl_member_url(const struct ctl *ctl, const Etcdserverpb__Member *m);

/* Returns whether `url`, a client URL of `m`, drops TLS while another one keeps it. Any thread. */
bool ctl_skips_url(const struct ctl *ctl, const Etcdserverpb__Member *m, const char *url);

/* Fails if `url` drops TLS. Returns an exit code. Any thread. */
int ctl_refuse_plain_url(const struct ctl *ctl, const char *url, struct errmsg *em);

/* Gives a client of some endpoints, logged in where credentials were given. Returns an exit code. Any thread may, since
 * nothing of `ctl` is changed. `*login_rc` (may be NULL) is set if the login fails.
 * An endpoint that drops TLS is an error. */
int ctl_dial(const struct ctl *ctl, const struct cli_words *endpoints, struct client **out,
             struct errmsg *em, int *login_rc);

/* ctl_settings(), and a client of all endpoints in `ctl->client`. */
int ctl_connect(struct ctl *ctl, struct cli_call *call, struct errmsg *em);

/* Fills in `out`, and returns it if a flag asks for TLS; otherwise returns NULL. */
const struct tls_opts *ctl_tls_settings(const struct ctl_globals *g, struct tls_opts *out);

/* Returns whether the command has the flag `name`, and it is on the command line. */
bool ctl_flag_given(struct cli_call *call, const char *name);

/* Returns the formatted text in the run's arena, or BYTES_EMPTY without memory. */
struct bytes ctl_format(struct ctl *ctl, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Return parts of an error: `s` as Go's %q, and the words as Go's %v. */
struct errmsg ctl_quoted(struct bytes s);
struct errmsg ctl_listed(const struct cli_words *words);

/* Returns the time of the monotonic clock that deadlines refer to. Any thread. */
static inline uint64_t ctl_now_ns(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

static inline bool key_has_prefix(struct bytes key, struct bytes prefix)
{
    return key.len >= prefix.len && bytes_eq(bytes_of(key.data, prefix.len), prefix);
}

static inline uint64_t ctl_min(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* --- the end of a run (finish.c) --- */

/* Returns whether the arguments or the environment ask for --error-format=json. It is needed before
 * the arguments are parsed, since parsing can fail. */
bool ctl_wants_json_errors(size_t count, char *const *words);

/* Returns the exit code of a run that ended with `status` and the error `text`, which may be empty,
 * and prints the error if --error-format is json. */
int ctl_finish(struct ctl *ctl, int status, const char *text);

/* Describes the error `rc` of a request in `em`, by its status unless that is OK, and returns
 * CLI_ERROR. If `em` is the run's, the code stays with it until the next call. */
int ctl_fail(const struct ctl *ctl, int rc, const struct client_status *st, struct errmsg *em);

/* Fails with `status`, as if a server had responded with the error `rc`. */
int ctl_fail_as(const struct ctl *ctl, enum cli_exit status, int rc, struct errmsg *em);

/* Empties `em` and forgets its code, when a command continues after a failure. */
void ctl_forget_error(const struct ctl *ctl, struct errmsg *em);

/* Returns CLI_OK, or with --strict-exit fails with `status` and the error `text`. */
int ctl_fail_if_strict(const struct ctl *ctl, enum cli_exit status, const char *text,
                       struct errmsg *em);

/* --- credentials (settings/credentials.c) --- */

/* Sets `ctl->login` from the flags, prompting if need be. Returns an exit code. */
int ctl_credentials(struct ctl *ctl, struct errmsg *em);

/* The same for `out`, from the values of flags like --user and --password. */
int ctl_login_of(struct ctl *ctl, struct bytes user, struct bytes password, const char *prompt,
                 struct ctl_login *out, struct errmsg *em);

/* Returns whether the command prints data in a form that upstream lacks, which a prompt spoils. */
bool ctl_has_own_output(const struct ctl *ctl, struct cli_call *call);

/* Fails if the prompt has taken the first record of the command's input for the password. If
 * that is only possible, warns and sets `doubts_piped_line`. Call it unless a login has shown the
 * password to be right. Returns an exit code. */
int ctl_refuse_piped_record(struct ctl *ctl, struct cli_call *call, struct errmsg *em);

/* Prints `prompt`, reads a line of standard input without echo, and gives it in the run's arena,
 * without its line end. Returns an exit code. */
int ctl_ask_secret(struct ctl *ctl, struct bytes prompt, struct bytes *out, struct errmsg *em);

/* Gives the first line of the file or pipe `path`, the value of `flag`, in the run's arena. Returns
 * an exit code. */
int ctl_read_password(struct ctl *ctl, const char *flag, const char *path, struct bytes *out,
                      struct errmsg *em);

/* Overwrites the password in the argument `word`, which is NAME:PASSWORD. */
void ctl_hide_argument(struct ctl *ctl, const char *word);

/* Appends the content of a file or pipe. Returns 0, or an error with the file named in `em`. */
int ctl_read_file(const char *path, struct buf *out, struct errmsg *em);

/* Returns `s` without the white space around it. */
struct bytes ctl_trim(struct bytes s);

/* --- calls ------------------------------------------------------------------------------------------ */

/* How a call is made, and how it has ended. Most calls leave it all zero. */
struct ctl_rpc {
    struct client *client; /* NULL: `ctl->client` */
    struct arena *arena;   /* of the response; NULL: the run's */
    bool transient;        /* the response lives only until the next such call of `ctl->client` */
    int64_t timeout_ns;    /* replaces --command-timeout unless it is 0 */
    bool no_timeout;       /* --command-timeout counts only when it was given */
    bool repeats;          /* a write that may be tried again, as every read is */
    bool persists; /* it is repeated until the cluster responds; the timeout is that of each try */
    bool needs_leader;
    bool revision_exists; /* as in struct client_request */
    /* Set by the call: */
    int rc;
    enum grpc_code code; /* of the server; GRPC_OK also for an error of our own */
};

/* For a command that outlasts every outage. */
#define CTL_PERSISTENT                                                                             \
    (&(struct ctl_rpc){.transient = true, .persists = true, .needs_leader = true})

/* Calls the method that takes `request`, and returns its response, or NULL with the words for the
 * user. `rpc` may be NULL. Any thread, with a client, an arena and an `em` of its own. */
void *ctl_call(struct ctl *ctl, struct ctl_rpc *rpc, const ProtobufCMessage *request,
               struct errmsg *em);

/* As ctl_call(), for an encoded TxnRequest. */
Etcdserverpb__TxnResponse *ctl_txn_packed(struct ctl *ctl, struct ctl_rpc *rpc,
                                          struct bytes request, struct errmsg *em);

/* Keeps the failure of a call that the command prints itself, for ctl_finish(). */
void ctl_note_cause(struct ctl *ctl, const struct ctl_rpc *rpc, const struct errmsg *why);

/* Calls that more than one command makes; as ctl_call(). */
Etcdserverpb__MemberListResponse *ctl_members(struct ctl *ctl, struct ctl_rpc *rpc,
                                              bool serializable, struct errmsg *em);
Etcdserverpb__AlarmResponse *ctl_alarms(struct ctl *ctl, struct ctl_rpc *rpc, struct errmsg *em);
Etcdserverpb__StatusResponse *ctl_status(struct ctl *ctl, struct ctl_rpc *rpc, struct errmsg *em);

/* Fails if the list is empty, as after `--endpoints "$UNSET"`. Returns an exit code. */
int ctl_need_endpoints(const struct cli_words *endpoints, struct errmsg *em);

/* A snapshot on its way into a file that is open already. */
struct ctl_download {
    struct client *client;
    int fd;
    const char *path; /* for messages */
    uint64_t stall_ns;
    /* Set by ctl_snapshot_download(): */
    uint64_t bytes;
    bool write_failed;
};

/* Saves a snapshot and checks its SHA-256 (cmd_snapshot.c). --command-timeout limits only the wait
 * for a connection. Returns an exit code. */
int ctl_snapshot_download(struct ctl *ctl, struct ctl_download *d, struct errmsg *em);

/* Runs the subcommand of the same name in etcd-utl, in place of this process (run_utl.c). The
 * command must be raw. Returns, with an exit code, only if etcd-utl cannot be started. */
int ctl_run_utl(void *arg, struct cli_call *call, struct errmsg *em);

/* Prints the keys of `request` as `get` does, in the printer's format, and sets `*count` to their
 * number (cmd_get.c). Returns an exit code. */
int ctl_print_range(struct ctl *ctl, const struct cli_get_values *v,
                    const Etcdserverpb__RangeRequest *request, uint64_t *count, struct errmsg *em);

/* del --dry-run and --expect (keys/del_guard.c), and snapshot confirm. Both return an exit code. */
int ctl_del_guarded(struct ctl *ctl, struct cli_call *call, struct errmsg *em);
int ctl_snapshot_confirm(void *arg, struct cli_call *call, struct errmsg *em);

/* Warns of the deletion of a range, and gives two seconds to think again. */
void ctl_warn_range(struct ctl *ctl, struct bytes from, struct bytes to);

/* --cluster, the flag of `endpoint`. */
struct ctl_endpoint_values {
    bool cluster;
};
extern const struct cli_flag ctl_endpoint_rows[1];

#endif
