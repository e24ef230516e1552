/* The conf state as JSON: meta["confState"]. */
#include "base/json.h"
#include "membership/membership.h"

enum { LISTS = 4 };

static const char *const names[LISTS] = {"voters", "learners", "voters_outgoing", "learners_next"};

/* Writes nothing for an empty list. */
static void put_list(struct json_writer *w, const char *name, struct pb_ids ids)
{
    if (ids.count == 0) return;
    json_begin_array(w, name);
    for (size_t i = 0; i < ids.count; i++)
        json_put_uint(w, NULL, ids.data[i]);
    json_end_array(w);
}

int membership_conf_state_put(const struct pb_conf_state *cs, struct buf *out)
{
    const struct pb_ids *lists[LISTS] = {&cs->voters, &cs->learners, &cs->voters_outgoing,
                                         &cs->learners_next};
    size_t len = out->len;
    struct json_writer w = json_writer_of(out, JSON_ESCAPE_HTML);
    json_begin_object(&w, NULL);
    for (size_t i = 0; i < LISTS; i++)
        put_list(&w, names[i], *lists[i]);
    if (!cs->auto_leave_unset) json_put_bool(&w, "auto_leave", cs->auto_leave);
    json_end_object(&w);
    if (w.rc < 0) out->len = len;
    return w.rc;
}
