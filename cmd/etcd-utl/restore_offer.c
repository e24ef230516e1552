/* The commands that a restore prints when the user has to choose, ready to paste into a shell. */
#include <inttypes.h>

#include "backup/archive.h"
#include "backup/clock.h"
#include "restore_source.h"

void utl_put_word(struct cli_out *out, const char *word)
{
    static const char PLAIN[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789%+,-./:=@_";
    const char *quote = word[0] != '\0' && word[strspn(word, PLAIN)] == '\0' ? "" : "'";
    cli_put(out, quote);
    while (*word != '\0') {
        const size_t len = strcspn(word, "'");
        cli_put_visible(out, bytes_of(word, len));
        cli_put(out, word[len] == '\'' ? "'\\''" : "");
        word += len + (word[len] == '\'');
    }
    cli_put(out, quote);
}

static void put_flag(struct cli_out *out, const struct cli_flag *flag, const void *value)
{
    const struct cli_words *list = NULL;
    cli_printf(out, " --%s%s", flag->name, flag->kind == CLI_BOOL ? "" : " ");
    switch (flag->kind) {
    case CLI_BOOL: cli_put(out, *(const bool *)value ? "" : "=false"); break;
    case CLI_INT: cli_printf(out, "%" PRId64, *(const int64_t *)value); break;
    case CLI_DURATION: cli_printf(out, "%" PRId64 "ns", *(const int64_t *)value); break;
    case CLI_STRING: utl_put_word(out, cli_text(*(const struct bytes *)value)); break;
    case CLI_LIST: list = value; break;
    }
    for (size_t i = 0; list != NULL && i < list->count; i++) {
        cli_put(out, i == 0 ? "" : ",");
        utl_put_word(out, cli_text(list->items[i]));
    }
}

static bool keeps(struct backup_option option, const char *flag)
{
    const bool is_target = strcmp(flag, "to-time") == 0 || strcmp(flag, "to-index") == 0 ||
                           strcmp(flag, "to-revision") == 0;
    if (is_target) return option.replay == BACKUP_AS_WISHED;
    return strcmp(flag, "replay") != 0 || option.replay != BACKUP_ALONE;
}

static void describe(const struct restore_source *s, struct backup_option option)
{
    static const char *const REPLAYS[] = {[BACKUP_ALONE] = "without a replay",
                                          [BACKUP_AS_WISHED] = "with the replay",
                                          [BACKUP_TO_GAP] = "replayed as far as the WAL is intact",
                                          [BACKUP_TO_LOWER] = "replayed to before that time",
                                          [BACKUP_TO_UPPER] = "replayed to after that time"};
    const struct backup_manifest *m = option.backup;
    const bool to_end = option.replay == BACKUP_TO_UPPER && s->cut.upper_index == 0;
    struct cli_out *out = &s->u->err;
    cli_put(out, "To restore the backup");
    if (m != NULL)
        cli_printf(out, " of %s (%" PRId64 " key%s at revision %" PRId64 ")",
                   backup_time_text(m->taken.time_ms).text, m->content.keys,
                   m->content.keys == 1 ? "" : "s", m->content.revision);
    int64_t end = 0;
    if (s->replay_flag != NULL && backup_archive_end(&s->archive, &end, NULL) == 0)
        cli_printf(out, ", using an archive that ends at index %" PRId64 ",", end);
    cli_printf(out, " %s", to_end ? "replayed to the archive's end" : REPLAYS[option.replay]);
    if (m != NULL && m->filtered)
        cli_printf(out, ", undo the filter of %s and pipe the result into", m->file);
    cli_put(out, ":\n");
}

void restore_offer(void *source, struct backup_option option)
{
    struct restore_source *s = source;
    struct cli_out *out = &s->u->err;
    const struct backup_manifest *m = option.backup;
    if (s->call == NULL) return;
    struct utl_restore_values values = *(const struct utl_restore_values *)s->call->values;
    struct wal_path path = {"-"};
    if (s->replay_flag != NULL) values.replay = bytes_str(s->replay_flag);
    if (m != NULL && !m->filtered && wal_fs_join(s->given.path, m->file, &path, NULL) < 0) return;
    describe(s, option);
    cli_printf_visible(out, "  %s snapshot restore ", s->call->program->name);
    utl_put_word(out, m != NULL ? path.text : s->given.path);
    for (const struct cli_flag *f = utl_restore_rows; f < utl_restore_rows + UTL_RESTORE_ROWS;
         f++) {
        if (utl_given(s->call, f->name) && keeps(option, f->name))
            put_flag(out, f, (const char *)&values + f->at);
    }
    if (option.replay == BACKUP_TO_GAP) cli_printf(out, " --to-index %" PRIu64, s->intact_index);
    /* The last entries of an archive may not be committed, so its end is not named by index. */
    if (option.replay == BACKUP_TO_LOWER && !s->cut.at_end)
        cli_printf(out, " --to-index %" PRIu64, s->cut.index);
    if (option.replay == BACKUP_TO_UPPER && s->cut.upper_index != 0)
        cli_printf(out, " --to-index %" PRIu64, s->cut.upper_index);
    cli_put(out, "\n");
    s->offered++;
}
