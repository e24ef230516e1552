/* The passes and the messages of export --dir; see export_dir.h. */
#include "export_dir.h"

#include "os/heap.h"
#include "pb/wire.h"

/* The pass that writes. */
struct writing {
    struct keyfiles_dir *files;
    struct errmsg error; /* of a file, which need not be that of the present key */
};

static void list_change(void *arg, char sign, struct bytes name)
{
    struct ctl *ctl = arg;
    if (ctl->printer.format == CLI_SIMPLE) {
        cli_printf(&ctl->out, "%c ", sign);
        cli_put_plain(&ctl->out, name);
        cli_put(&ctl->out, "\n");
        return;
    }
    struct json_writer w = cli_json_begin(&ctl->out);
    json_put_text(&w, "op", bytes_of(&sign, 1));
    if (pb_utf8_valid(name)) {
        json_put_text(&w, "file", name);
    } else {
        json_put_base64(&w, "file_b64", name);
    }
    cli_json_end(&ctl->out, &w);
}

void export_dir_init(struct export_dir *d, struct export_job *job)
{
    const struct export_values *v = job->v;
    *d = (struct export_dir){.job = job};
    const struct keyfiles_opts o = {.alloc = &os_heap,
                                    .path = cli_text(v->dir),
                                    .prefix = job->keys.prefix,
                                    .filter = v->filter,
                                    .keeps_list = v->sync || v->follow || job->command.count > 0,
                                    .removes = v->sync,
                                    .allows_empty = v->allow_empty,
                                    .dry_run = v->dry_run ? list_change : NULL,
                                    .arg = job->ctl};
    keyfiles_init(&d->files, &o);
}

void export_dir_deinit(struct export_dir *d)
{
    keyfiles_deinit(&d->files);
}

/* --- messages --------------------------------------------------------------------------------- */

static void warn_of_loss(struct export_dir *d)
{
    const char *text = d->files.tree.loss.text;
    if (text[0] == '\0' || d->has_warned_of_loss) return;
    cli_warn(&d->job->ctl->err, "%s; run export as root or as the file's owner", text);
    d->has_warned_of_loss = true;
}

static void list_strays(const struct export_dir *d)
{
    struct cli_out *err = &d->job->ctl->err;
    for (size_t i = 0; i < d->files.strays.count; i++) {
        cli_put(err, "no key: ");
        cli_put_plain(err, d->files.strays.items[i]);
        cli_put(err, "\n");
    }
    (void)cli_out_flush(err);
}

/* A service that runs on gets one line, and only when that changes. Returns an exit code. */
static int report_strays(struct export_dir *d, bool refuses, struct errmsg *em)
{
    const struct export_values *v = d->job->v;
    const struct keyfiles_names *strays = &d->files.strays;
    struct errmsg text;
    if (strays->count == 0) return CLI_OK;
    errmsg_set(&text,
               "%s has %zu file(s) without a key that export has not written there, such as "
               "\"%.*s\"; remove those of deleted keys, and name your own with --exclude",
               cli_text(v->dir), strays->count, (int)strays->items[0].len,
               (const char *)strays->items[0].data);
    const bool is_news = strcmp(text.text, d->strays_warned.text) != 0;
    d->strays_warned = text;
    if (is_news && (refuses || v->dry_run)) list_strays(d);
    if (refuses) return cli_fail(em, CLI_CONDITION_FALSE, "nothing was changed: %s", text.text);
    if (is_news) cli_warn(&d->job->ctl->err, "%s", text.text);
    return CLI_OK;
}

/* --- the passes ------------------------------------------------------------------------------- */

static int check_key(void *files, struct bytes name, struct bytes value, struct errmsg *em)
{
    return keyfiles_check(files, name, em);
}

static int write_key(void *arg, struct bytes name, struct bytes value, struct errmsg *em)
{
    struct writing *w = arg;
    return keyfiles_put(w->files, name, value, &w->error);
}

/* These return an exit code. */
static int decide(struct export_dir *d, struct errmsg *em)
{
    const struct export_values *v = d->job->v;
    const int rc = keyfiles_decide(&d->files);
    const int status = report_strays(d, rc == E_EXIST, em);
    if (status != CLI_OK) return status;
    if (rc == E_NOTFOUND)
        return cli_fail(em, CLI_NOT_FOUND,
                        "the prefix has no keys; to delete all their files, add --allow-empty");
    if (rc < 0 || d->files.key_count > 0 || v->allow_empty || v->follow) return cli_explain(rc, em);
    return ctl_fail_if_strict(d->job->ctl, CLI_NOT_FOUND, "key not found", em);
}

static int change_files(struct export_dir *d, struct errmsg *em)
{
    struct writing w = {.files = &d->files};
    int status = cli_explain(keyfiles_remove_extra(&d->files, em), em);
    d->job->keys.keys_only = false;
    if (status == CLI_OK) status = export_pass(d->job, em, write_key, &w);
    if (w.error.text[0] != '\0') *em = w.error;
    if (status == CLI_OK) status = cli_explain(keyfiles_finish(&d->files, em), em);
    warn_of_loss(d);
    return status;
}

int export_dir_compare(struct export_dir *d, struct errmsg *em)
{
    struct cli_bar bar = cli_bar_for(&d->job->ctl->err);
    d->job->keys.keys_only = true;
    d->job->keys.bar = d->job->v->dry_run ? NULL : &bar;
    int status = cli_explain(keyfiles_begin(&d->files, em), em);
    if (status == CLI_OK) status = export_pass(d->job, em, check_key, &d->files);
    if (status == CLI_OK) status = decide(d, em);
    if (status == CLI_OK) status = change_files(d, em);
    d->job->keys.bar = NULL;
    return status;
}

bool export_dir_apply(struct export_dir *d, const struct map_bytes *changes)
{
    const bool is_done = keyfiles_apply(&d->files, changes);
    warn_of_loss(d);
    return is_done;
}
