/* A frame of top as text and as JSON lines. */
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "base/text.h"
#include "top.h"

enum { LEVELS = 8, FIGURE_COLUMNS = 8, ROLE_COLUMNS = 9, LABEL_COLUMNS = 9, TEXT_BYTES = 64 };

enum unit { PER_SECOND, SECONDS, BYTES };

static const struct {
    const char *heading;
    const char *json;
    const char *graph; /* its label; NULL: it has none */
    enum unit unit;
} FIGURES[TOP_FIGURES] = {[TOP_READS] = {"READS/S", "reads_per_second", "reads", PER_SECOND},
                          [TOP_WRITES] = {"WRITES/S", "writes_per_second", "writes", PER_SECOND},
                          [TOP_READ_S] = {"LATENCY", "read_seconds", "latency", SECONDS},
                          [TOP_SYNC_S] = {"SYNC", "sync_seconds", NULL, SECONDS},
                          [TOP_SIZE] = {"SIZE", "size_bytes", "size", BYTES},
                          [TOP_IN_USE] = {"IN USE", "in_use_bytes", NULL, BYTES}};

static void put_figure(double value, enum unit unit, struct cli_out *out)
{
    char text[TEXT_BYTES] = "-";
    if (value >= 0 && unit == BYTES) text_size((uint64_t)value, text);
    if (value >= 0 && unit == PER_SECOND) (void)snprintf(text, sizeof text, "%.0f", value);
    if (value >= 0 && unit == SECONDS) (void)snprintf(text, sizeof text, "%.1fms", value * 1000);
    cli_printf(out, " %*s", FIGURE_COLUMNS, text);
}

/* Draws the latest `width` values from left to right, scaled from zero to their maximum. */
static void put_graph(const double *samples, size_t width, enum top_graphs graphs,
                      struct cli_out *out)
{
    static const char *const BLOCKS[LEVELS] = {"▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"};
    static const char *const ASCII[LEVELS] = {"_", ".", ":", "-", "=", "+", "*", "#"};
    double highest = 0;
    for (size_t i = 0; i < width; i++)
        highest = samples[i] > highest ? samples[i] : highest;
    for (size_t i = width; i-- > 0;) {
        size_t level = samples[i] > 0 ? (size_t)(samples[i] / highest * (LEVELS - 1)) : 0;
        cli_put(out, samples[i] < 0 ? " " : (graphs == TOP_BLOCK_GRAPHS ? BLOCKS : ASCII)[level]);
    }
}

static void put_name(const struct top_member *m, size_t width, struct cli_out *out)
{
    cli_put_visible(out, bytes_str(m->name));
    cli_printf(out, "%*s", (int)(width - text_visible_width(bytes_str(m->name))), "");
}

static void put_graphs(const struct top_frame *f, size_t name_width, enum top_graphs graphs,
                       size_t columns, struct cli_out *out)
{
    size_t count = 0;
    for (size_t k = 0; k < TOP_FIGURES; k++)
        count += FIGURES[k].graph != NULL;
    size_t width = columns > name_width ? (columns - name_width) / count : 0;
    if (width < LABEL_COLUMNS) return;
    width = width - 2 < TOP_SAMPLES ? width - 2 : TOP_SAMPLES;
    cli_printf(out, "\n%*s", (int)name_width, "");
    for (size_t k = 0; k < TOP_FIGURES; k++) {
        if (FIGURES[k].graph != NULL) cli_printf(out, "  %*s", (int)width, FIGURES[k].graph);
    }
    cli_put(out, "\n");
    for (size_t i = 0; i < f->count; i++) {
        put_name(&f->members[i], name_width, out);
        for (size_t k = 0; k < TOP_FIGURES; k++) {
            if (FIGURES[k].graph == NULL) continue;
            cli_put(out, "  ");
            put_graph(f->members[i].samples[k], width, graphs, out);
        }
        cli_put(out, "\n");
    }
}

static void put_summary(const struct top_frame *f, struct cli_out *out)
{
    char clock[TEXT_BYTES] = "";
    time_t now = (time_t)f->time_s;
    struct tm parts;
    if (localtime_r(&now, &parts) != NULL) (void)strftime(clock, sizeof clock, "%T", &parts);
    cli_printf(out,
               "%s  cluster %" PRIx64 "  %zu of %zu up  term %" PRIu64 "  revision %" PRId64 "\n\n",
               clock, f->cluster_id, f->up, f->count, f->term, f->revision);
}

void top_draw(const struct top_frame *f, enum top_graphs graphs, size_t columns,
              struct cli_out *out)
{
    size_t name_width = strlen("MEMBER");
    size_t endpoint_width = strlen("ENDPOINT");
    for (size_t i = 0; i < f->count; i++) {
        size_t width = text_visible_width(bytes_str(f->members[i].name));
        if (width > name_width) name_width = width;
        width = strlen(f->members[i].endpoint);
        if (width > endpoint_width) endpoint_width = width;
    }
    put_summary(f, out);
    cli_printf(out, "%-*s %-*s", (int)name_width, "MEMBER", ROLE_COLUMNS, "ROLE");
    for (size_t k = 0; k < TOP_FIGURES; k++)
        cli_printf(out, " %*s", FIGURE_COLUMNS, FIGURES[k].heading);
    cli_printf(out, "  %-*s  RELEASE\n", (int)endpoint_width, "ENDPOINT");
    for (size_t i = 0; i < f->count; i++) {
        const struct top_member *m = &f->members[i];
        put_name(m, name_width, out);
        cli_printf(out, " %-*s", ROLE_COLUMNS, m->role);
        for (size_t k = 0; k < TOP_FIGURES; k++)
            put_figure(m->samples[k][0], FIGURES[k].unit, out);
        char build[DIAGNOSIS_BUILD_TEXT_BYTES];
        diagnosis_build_text(&m->build, build);
        cli_printf_visible(out, "  %-*s  %s%s\n", (int)endpoint_width, m->endpoint, build,
                           m->short_of_memory ? "  (short of memory)" : "");
    }
    for (size_t i = 0; i < f->count; i++) {
        const struct top_member *m = &f->members[i];
        if (m->short_of_memory) cli_printf_visible(out, "%s %s\n", m->name, m->memory_use);
    }
    if (graphs != TOP_NO_GRAPHS) put_graphs(f, name_width, graphs, columns, out);
    top_draw_clients(f, out);
}

void top_print_jsonl(const struct top_frame *f, struct cli_out *out)
{
    for (size_t i = 0; i < f->count; i++) {
        const struct top_member *m = &f->members[i];
        struct json_writer w = cli_json_begin(out);
        json_put_uint(&w, "time", f->time_s);
        json_put_hex(&w, "id", m->id);
        json_put_str(&w, "name", m->name);
        json_put_str(&w, "endpoint", m->endpoint);
        json_put_str(&w, "role", m->role);
        for (size_t k = 0; k < TOP_FIGURES; k++) {
            char number[TEXT_BYTES] = "null";
            if (m->samples[k][0] >= 0)
                (void)snprintf(number, sizeof number, "%.*g", FIGURES[k].unit == BYTES ? 19 : 6,
                               m->samples[k][0]);
            json_put_raw(&w, FIGURES[k].json, bytes_str(number));
        }
        if (m->build.release[0] != '\0') {
            json_put_str(&w, "release", m->build.release);
            json_put_str(&w, "commit", m->build.commit);
        }
        if (m->short_of_memory) json_put_raw(&w, "short_of_memory", bytes_str("true"));
        top_put_clients(m, &w);
        cli_json_end(out, &w);
    }
}
