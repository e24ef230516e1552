/* snapshot save: the store of one member into a file, or into a pipe.
 *
 * The file is written under FILE.part and takes its name when it is complete: the stream ends with the SHA-256 of what came
 * before, which is checked here (upstream only looks whether there is room for one), then the file is synced, renamed, and its
 * folder synced. What fails leaves nothing behind, and an older FILE as it was. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "cli/bar.h"
#include "ctl.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/parallel.h"
#include "os/part_file.h"
#include "os/sha256.h"
#include "pb/unpack.h"
#include "pb/wire.h"

struct ctl_snapshot_values {
    int64_t stall_timeout_ns;
};

enum {
    PIECE_BYTES_MAX = INT32_MAX,
    WRITE_BYTES = 1024 * 1024,
    SECTOR_BYTES = 512,
    VERSION_BYTES = 64
};

enum { VERSION = 4 }; /* the string of a SnapshotResponse */

struct saving {
    struct ctl *ctl;
    const char *path;              /* "-": standard output */
    const char *part;              /* PATH.part */
    struct part_file *file;        /* NULL: standard output, or `download` */
    struct ctl_download *download; /* may be NULL */
    struct sha256 *sum;            /* of what has been written */
    struct buf unwritten;          /* large writes cost the system less */
    struct buf written;            /* the last of those, which `hasher` adds to `sum` */
    void *hasher;                  /* a thread of os_parallel, or NULL */
    bool has_cores;
    uint64_t bytes, remaining;
    char version[VERSION_BYTES];
    struct cli_bar bar;
};

/* --- the pieces ------------------------------------------------------------------------------------ */

static int write_out(struct saving *s, struct bytes data, struct errmsg *em)
{
    int fd = s->download != NULL ? s->download->fd : STDOUT_FILENO;
    int rc = s->file == NULL ? file_write_fd(fd, data) : part_file_append(s->file, data);
    if (rc == 0) return CLI_OK;
    if (s->download != NULL) s->download->write_failed = true;
    return cli_fail(em, CLI_INTERRUPTED, "could not write snapshot: write %s: %s",
                    s->part == NULL ? "/dev/stdout" : s->part, err_text(rc));
}

static void hash_written(void *arg)
{
    const struct saving *s = arg;
    sha256_put(s->sum, buf_bytes(&s->written));
}

static void await_hash(struct saving *s)
{
    if (s->hasher != NULL) os_parallel.join(s->hasher);
    s->hasher = NULL;
}

/* Writes and hashes all but the last bytes, which may be the digest. */
static int write_content(struct saving *s, struct errmsg *em)
{
    await_hash(s);
    const struct buf full = s->unwritten;
    s->unwritten = s->written;
    s->written = full;
    s->written.len -= SHA256_BYTES;
    buf_reset(&s->unwritten);
    const int rc = buf_put(&s->unwritten, full.data + s->written.len, SHA256_BYTES);
    if (rc < 0) return cli_fail(em, CLI_INTERRUPTED, "%s", err_text(rc));
    if (s->has_cores) s->hasher = os_parallel.start(hash_written, s);
    if (s->hasher == NULL) hash_written(s);
    return write_out(s, buf_bytes(&s->written), em);
}

static int write_piece(struct saving *s, struct bytes data, struct errmsg *em)
{
    int rc = buf_put_bytes(&s->unwritten, data);
    if (rc < 0) return cli_fail(em, CLI_INTERRUPTED, "%s", err_text(rc));
    s->bytes += data.len;
    return s->unwritten.len < WRITE_BYTES ? CLI_OK : write_content(s, em);
}

static int take_piece(struct saving *s, struct bytes message, struct errmsg *em)
{
    Etcdserverpb__SnapshotResponse m = ETCDSERVERPB__SNAPSHOT_RESPONSE__INIT;
    const int rc = pb_unpack_flat(message, &m.base);
    if (rc < 0) return cli_fail(em, CLI_INTERRUPTED, "%s", err_text(rc));
    const struct bytes version = pb_last(message, VERSION);
    if (s->version[0] == '\0' && version.len > 0 && version.len < VERSION_BYTES)
        snprintf(s->version, VERSION_BYTES, "%.*s", (int)version.len, (const char *)version.data);
    s->remaining = m.remaining_bytes;
    return write_piece(s, bytes_of(m.blob.data, m.blob.len), em);
}

static int read_stream(struct saving *s, struct client_stream *stream, uint64_t stall_ns,
                       struct errmsg *em)
{
    struct client_status st = {GRPC_OK, ""};
    struct buf in;
    int status = CLI_OK;
    int rc = 0;
    buf_init(&in, &os_heap, PIECE_BYTES_MAX);
    while (status == CLI_OK && (rc = client_stream_next(stream, stall_ns, &in, &st)) > 0) {
        status = take_piece(s, buf_bytes(&in), em);
        cli_bar_tell(&s->bar, s->bytes, s->bytes + s->remaining);
    }
    buf_deinit(&in);
    if (status != CLI_OK || rc == 0) return status;
    if (rc == E_AGAIN)
        return cli_fail(em, CLI_INTERRUPTED, "no data received within --stall-timeout");
    (void)ctl_fail(s->ctl, rc, &st, em);
    return CLI_INTERRUPTED;
}

static int fetch(struct saving *s, uint64_t stall_ns, struct errmsg *em)
{
    const struct ctl *ctl = s->ctl;
    struct client_stream *stream = NULL;
    struct client_status st = {GRPC_OK, ""};
    int64_t timeout_ns = ctl->globals.command_timeout_ns;
    if (ctl->timeout_given && timeout_ns <= 0)
        return ctl_fail_as(ctl, CLI_INTERRUPTED, E_DEADLINE_EXCEEDED, em);
    struct client_request req = {.path = "/etcdserverpb.Maintenance/Snapshot",
                                 .timeout_ns = ctl->timeout_given ? (uint64_t)timeout_ns : 0};
    if (s->download != NULL) {
        req.timeout_ns = (uint64_t)timeout_ns;
        req.wait_only = true;
    }
    struct client *client = s->download != NULL ? s->download->client : ctl->client;
    int rc = client_stream_open(client, &req, true, &stream, &st);
    if (rc < 0) {
        (void)ctl_fail(ctl, rc, &st, em);
        return CLI_INTERRUPTED;
    }
    int status = read_stream(s, stream, stall_ns, em);
    client_stream_close(stream);
    return status;
}

/* --- its end ------------------------------------------------------------------------------------------ */

static int check_sum(struct saving *s, struct errmsg *em)
{
    uint8_t sum[SHA256_BYTES];
    if (s->bytes % SECTOR_BYTES != SHA256_BYTES) {
        return cli_fail(em, CLI_INTERRUPTED, "sha256 checksum not found [bytes: %llu]",
                        (unsigned long long)s->bytes);
    }
    const int status = write_content(s, em);
    if (status != CLI_OK) return status;
    await_hash(s);
    sha256_end(s->sum, sum);
    const struct bytes digest = buf_bytes(&s->unwritten);
    if (bytes_eq(bytes_of(sum, sizeof sum), digest)) return write_out(s, digest, em);
    return cli_fail(em, CLI_INTERRUPTED,
                    "sha256 checksum mismatch: the snapshot was damaged in transit, save it again");
}

static int receive(struct saving *s, uint64_t stall_ns, struct errmsg *em)
{
    s->bar = cli_bar_for(&s->ctl->err);
    s->sum = sha256_new();
    if (s->sum == NULL) return cli_fail(em, CLI_INTERRUPTED, "%s", err_text(E_NOMEM));
    buf_init(&s->unwritten, &os_heap, PIECE_BYTES_MAX);
    buf_init(&s->written, &os_heap, PIECE_BYTES_MAX);
    s->has_cores = os_parallel.cores() > 1;
    int status = fetch(s, stall_ns, em);
    if (status == CLI_OK) status = check_sum(s, em);
    cli_bar_end(&s->bar);
    await_hash(s);
    buf_deinit(&s->written);
    buf_deinit(&s->unwritten);
    sha256_free(s->sum);
    return status;
}

static void tell(struct saving *s, struct cli_out *to)
{
    cli_printf(to, "Snapshot saved at %s\n", to == &s->ctl->out ? s->path : "standard output");
    if (s->version[0] != '\0') cli_printf(to, "Server version %s\n", s->version);
}

static int save_file(struct saving *s, uint64_t stall_ns, struct errmsg *em)
{
    const struct disk *d = os_disk();
    struct part_file file;
    struct disk_stat st;
    bool exists = d->stat(d->arg, s->path, &st) == 0;
    if (exists && st.is_dir)
        return cli_fail(em, CLI_INTERRUPTED, "%s is a directory; name a file in it", s->path);
    if (exists && st.is_special)
        return cli_fail(em, CLI_INTERRUPTED,
                        "%s is not a regular file: use - to write the snapshot to a pipe", s->path);
    if (part_file_open(&file, d, s->path, em) < 0) return CLI_INTERRUPTED;
    s->part = file.name;
    s->file = &file;
    int status = receive(s, stall_ns, em);
    if (status == CLI_OK && part_file_commit(&file, em) < 0) status = CLI_INTERRUPTED;
    part_file_close(&file);
    s->part = NULL;
    s->file = NULL;
    if (status == CLI_OK) tell(s, &s->ctl->out);
    return status;
}

/* What stands in the pipe cannot be taken back: whoever reads it looks at our exit code. */
static int save_stdout(struct saving *s, uint64_t stall_ns, struct errmsg *em)
{
    if (isatty(STDOUT_FILENO) == 1)
        return cli_fail(em, CLI_BAD_ARGS,
                        "refusing to write a snapshot to a terminal: redirect standard output");
    int status = receive(s, stall_ns, em);
    if (status == CLI_OK) tell(s, &s->ctl->err);
    return status;
}

int ctl_snapshot_download(struct ctl *ctl, struct ctl_download *d, struct errmsg *em)
{
    struct saving s = {.ctl = ctl, .part = d->path, .download = d};
    const int status = receive(&s, d->stall_ns, em);
    d->bytes = s.bytes;
    return status;
}

/* One member only: two could differ. */
static int one_endpoint(const struct ctl *ctl, struct errmsg *em)
{
    const struct cli_words *e = &ctl->globals.endpoints;
    if (e->count == 1) return CLI_OK;
    return cli_fail(em, CLI_INTERRUPTED,
                    "snapshot must be requested to one selected node, not multiple %s",
                    ctl_listed(e).text);
}

/* A snapshot needs no majority, but a login with a password does. */
static int dial(struct ctl *ctl, struct errmsg *em)
{
    int rc = 0;
    const int status = ctl_dial(ctl, &ctl->globals.endpoints, &ctl->client, em, &rc);
    if (rc == E_DEADLINE_EXCEEDED || rc == E_TIMEOUT || rc == E_NO_LEADER)
        cli_warn(&ctl->err,
                 "a login needs a quorum; without one, use root's client certificate instead of "
                 "--user, or stop the member and run `etcd-utl snapshot save FILE --data-dir DIR`");
    return status;
}

static int ctl_snapshot_save(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ctl_snapshot_values *v = call->values;
    struct saving s = {.ctl = ctl};
    if (call->args.count != 1)
        return cli_fail(em, CLI_BAD_ARGS, "snapshot save expects one argument <filename>");
    uint64_t stall_ns = v->stall_timeout_ns > 0 ? (uint64_t)v->stall_timeout_ns : 0;
    int status = ctl_settings(ctl, call, em);
    if (status == CLI_OK) status = one_endpoint(ctl, em);
    if (status == CLI_OK) status = dial(ctl, em);
    /* Upstream takes a refused login for a failed save. */
    if (status == CLI_BAD_CONNECTION) status = CLI_INTERRUPTED;
    if (status != CLI_OK) return status;
    s.path = cli_text(call->args.items[0]);
    return strcmp(s.path, "-") == 0 ? save_stdout(&s, stall_ns, em) : save_file(&s, stall_ns, em);
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_flag SNAPSHOT_ROWS[] = {
    {"stall-timeout", CLI_DURATION, 0, offsetof(struct ctl_snapshot_values, stall_timeout_ns), NULL,
     "fail if no data arrives for this long; 0 means never", NULL}};

static const struct cli_command SNAPSHOT_SUBS[] = {
    {.name = "save",
     .usage = "<filename>",
     .brief = "Save a snapshot of one member to a file",
     .details =
         "Save a snapshot of one member to a file, or to standard output if the name is -.\n\n"
         "The snapshot is written to <filename>.part, verified, synced and then renamed. There is "
         "no time limit unless --command-timeout is given.\n\n"
         "Examples:\n"
         "  etcd-ctl snapshot save backup.db\n"
         "  etcd-ctl snapshot save - | gzip > backup.db.gz",
     .rows = SNAPSHOT_ROWS,
     .row_count = 1,
     .values_bytes = sizeof(struct ctl_snapshot_values),
     .run = ctl_snapshot_save},
    {.name = "restore",
     .usage = "<filename> [options]",
     .brief = "Create a data directory from a snapshot",
     .details = "Run `etcd-utl snapshot restore` with the same arguments.\n\n"
                "Examples:\n  etcd-ctl snapshot restore backup.db --data-dir restored.etcd",
     .raw = true,
     .exact = true,
     .run = ctl_run_utl},
    {.name = "confirm",
     .usage = "<directory>",
     .brief = "Check that a restored cluster has replaced the old one",
     .details =
         "Check that a restore has worked. This is the last step, after `etcd-utl snapshot "
         "install` and the start of the members. The check passes if:\n"
         "  - a quorum (a majority of the voters) of the restored cluster serves a linearizable "
         "read,\n"
         "  - the running members reach each other, and\n"
         "  - no endpoint responds for another cluster, such as the old one.\n\n"
         "In --endpoints, give all members of the old cluster, and any new machines. The report "
         "lists the endpoints that do not respond, every voter, and how many more voters may "
         "fail.\n\n"
         "<directory> is the --output-dir of `snapshot restore --all`. You "
         "can also give the file restore.json from that directory, or - to read that file from "
         "standard input.\n\n"
         "Examples:\n"
         "  etcd-ctl snapshot confirm out --endpoints a:2379,b:2379,c:2379 --command-timeout 1m",
     .exact = true,
     .run = ctl_snapshot_confirm},
    {.name = "status",
     .usage = "<filename>",
     .brief = "Print the hash, revision and size of a snapshot",
     .details = "Run `etcd-utl snapshot status` with the same arguments.\n\n"
                "Examples:\n  etcd-ctl snapshot status backup.db -w table",
     .raw = true,
     .exact = true,
     .run = ctl_run_utl},
};

const struct cli_command ctl_snapshot_command = {
    .name = "snapshot",
    .brief = "Save, check and restore snapshots",
    .group = CTL_GROUP_CLUSTER,
    .subs = SNAPSHOT_SUBS,
    .sub_count = sizeof SNAPSHOT_SUBS / sizeof *SNAPSHOT_SUBS,
};
