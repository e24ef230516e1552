/* The steps of a story, as test/sim/README.md lists them. */
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "story.h"

enum { STEP_TICKS = 4 * ELECTION_TICKS, WAIT_TICKS = 20 * ELECTION_TICKS };

struct step {
    unsigned machines;
    bool hasty, token;
};

static bool names(struct step step, const struct machine *m)
{
    return (step.machines >> machine_number(m) & 1) != 0;
}

static void stop(struct machine *m)
{
    machine_kill(m);
    m->supervised = false;
}

/* Changes the volume of a member, which is down meanwhile. */
static void swap(struct machine *m, struct volume *v)
{
    machine_kill(m);
    m->volume = v;
    m->advice[0] = '\0';
}

static void restart(struct machine *m)
{
    if (m->supervised) machine_start(m);
}

/* --- changes of members ----------------------------------------------------------------------- */

static struct machine *serving(struct story *s, const struct machine *but)
{
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (m != but && (s->members >> machine_number(m) & 1) != 0 && judge_serves_wanted(m))
            return m;
    }
    return NULL;
}

/* As the strict check, it refuses a change that would cost the majority. */
static bool keeps_majority(const struct machine *via, const struct machine *m, bool adds)
{
    const struct membership *members = machine_members(via);
    size_t count = adds;
    size_t up = 0;
    for (const struct machine *o = m->story->machines; o < m->story->machines + MACHINES; o++) {
        if (o == m || listed_id(members, machine_number(o)) == 0) continue;
        count++;
        up += machine_serves(o) && !o->stalled;
    }
    return up + adds > count / 2;
}

static bool has_majority(const struct machine *via)
{
    const struct membership *members = machine_members(via);
    size_t up = 0;
    for (const struct machine *o = via->story->machines; o < via->story->machines + MACHINES; o++)
        up += o->p != NULL && !o->stalled && listed_id(members, machine_number(o)) != 0;
    return up > membership_count(members) / 2;
}

/* Without a majority it is no correct step: it times out, and may take effect later. */
static bool remove_member(struct machine *m, bool adds)
{
    struct machine *via = serving(m->story, m);
    if (via == NULL || !keeps_majority(via, m, false) || !keeps_majority(via, m, adds))
        return false;
    const raft_id id = listed_id(machine_members(via), machine_number(m));
    m->story->mishap |= !has_majority(via);
    if (id != 0 && !machine_change(via, PB_REMOVE_NODE, id, 0)) return false;
    stop(m);
    m->unmounted = NULL;
    swap(m, volume_new(m->story));
    story_run(m->story, id != 0 ? STEP_TICKS : 0);
    return true;
}

static bool add_member(struct machine *m)
{
    struct story *s = m->story;
    if (!remove_member(m, true)) return false;
    struct machine *via = serving(s, m);
    if (via == NULL || !machine_change(via, PB_ADD_NODE, ++s->last_id, machine_number(m)))
        return false;
    s->members |= 1U << machine_number(m);
    m->initial_cluster = s->members;
    m->token = via->token;
    return true;
}

bool story_replace(struct machine *m)
{
    if (!add_member(m)) return false;
    /* The operator stops the unwanted side first, or the member might join that. */
    const struct machine *via = serving(m->story, m);
    for (struct machine *o = m->story->machines; o < m->story->machines + MACHINES; o++) {
        if (via != NULL && o->p != NULL && o->volume->cluster_id != via->volume->cluster_id)
            stop(o);
    }
    m->existing = true;
    machine_start(m);
    story_run(m->story, STEP_TICKS);
    return true;
}

static void add(struct machine *m)
{
    (void)story_replace(m);
}

/* The member is added, and a later step starts it. */
static void announce(struct machine *m)
{
    if (add_member(m)) m->existing = true;
}

/* The operator forgets --initial-cluster-state=existing. */
static void add_as_new(struct machine *m)
{
    if (!add_member(m)) return;
    m->existing = false;
    machine_start(m);
    if (m->p != NULL) story_fail(m->story, "founded: an added member begins another cluster");
}

static void remove_(struct machine *m)
{
    if (remove_member(m, false)) m->story->members &= ~(1U << machine_number(m));
}

/* --- volumes ---------------------------------------------------------------------------------- */

static void wipe(struct machine *m)
{
    swap(m, volume_new(m->story));
}

static void unmount(struct machine *m)
{
    if (m->unmounted == NULL) m->unmounted = m->volume;
    wipe(m);
}

static void mount(struct machine *m)
{
    if (m->unmounted != NULL) swap(m, m->unmounted);
    m->unmounted = NULL;
}

void story_mount(struct machine *m)
{
    mount(m);
    judge_count_copies(m->story);
}

static void rewind_(struct machine *m)
{
    if (m->old == NULL) return;
    swap(m, volume_copy(m->story, m->old));
    m->volume->rewound = true;
}

/* As a wrong apply or bad memory would leave it: the last write is missing from the store. */
static void corrupt(struct machine *m)
{
    machine_kill(m);
    const struct backend b = backend_memory_face(m->volume->store);
    struct backend_read *read = NULL;
    struct backend_cursor *c = NULL;
    struct backend_tx *tx = NULL;
    struct bytes key;
    struct bytes last = BYTES_EMPTY;
    (void)b.read_begin(b.arg, &read, NULL);
    (void)b.cursor_open(read, TABLE_KEY, &c);
    for (int at = b.seek(c, BYTES_EMPTY, &key, NULL); at == 0; at = b.next(c, &key, NULL))
        last = key;
    (void)b.begin(b.arg, &tx, NULL);
    if (last.len > 0) (void)b.del(tx, TABLE_KEY, last, NULL);
    b.cursor_close(c);
    b.read_end(read);
    (void)b.commit(tx, NULL);
}

static void block(struct machine *m)
{
    m->blocked = true;
}

static void stall(struct machine *m)
{
    m->stalled = m->p != NULL;
}

/* --- recoveries ------------------------------------------------------------------------------- */

void story_force(struct machine *m)
{
    machine_kill(m);
    m->forces = true;
    machine_start(m);
    story_run(m->story, STEP_TICKS);
}

/* The operator gives up what the survivor lacks. */
static void force(struct machine *m)
{
    if (volume_writes(m->volume) == 0) return;
    m->story->wanted &= volume_writes(m->volume);
    story_force(m);
}

/* The operator leaves --force-new-cluster in the settings. */
static void force_and_forget(struct machine *m)
{
    m->keeps_force = volume_writes(m->volume) != 0;
    force(m);
}

static bool is_majority(const struct story *s, unsigned machines)
{
    return 2 * __builtin_popcount(machines & s->members) > __builtin_popcount(s->members);
}

/* With a majority the operator means it, and gives up what the new beginning lacks. */
static void begin_again(struct story *s, unsigned machines, uint64_t kept)
{
    s->mishap |= (s->members & ~machines) != 0;
    if (!is_majority(s, machines)) return;
    s->given_up = (s->given_up | s->wanted) & ~kept;
    s->wanted = kept;
}

void story_restore(struct story *s, unsigned machines, const struct volume *backup, bool token)
{
    const uint64_t new_token = ++s->last_id;
    uint64_t kept = 0;
    machines &= s->members;
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if ((machines >> machine_number(m) & 1) == 0) continue;
        m->initial_cluster = s->members;
        m->existing = false;
        m->unmounted = NULL;
        if (token) m->token = new_token;
        swap(m, volume_restore(m, backup));
        kept = volume_writes(m->volume);
        m->supervised = true;
    }
    begin_again(s, machines, kept);
}

static void restore(struct story *s, struct step step)
{
    bool supervised[MACHINES];
    for (size_t i = 0; i < MACHINES; i++)
        supervised[i] = s->machines[i].supervised;
    story_restore(s, step.machines, s->machines[0].old, step.token);
    for (size_t i = 0; i < MACHINES; i++)
        s->machines[i].supervised = supervised[i];
}

void story_rebuild(struct story *s, unsigned machines)
{
    const struct step step = {.machines = machines};
    s->members = step.machines;
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        s->mishap |= !names(step, m) && m->supervised;
        if (!names(step, m)) continue;
        m->initial_cluster = step.machines;
        m->existing = false;
        m->unmounted = NULL;
        wipe(m);
    }
    begin_again(s, step.machines, 0);
}

static void rebuild(struct story *s, struct step step)
{
    story_rebuild(s, step.machines);
}

/* --- the setup -------------------------------------------------------------------------------- */

static void write_everywhere(struct story *s)
{
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++)
        judge_write(m);
}

static void plan(struct story *s, struct step step)
{
    s->members = step.machines;
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++)
        m->initial_cluster = names(step, m) ? step.machines : 0;
}

static void keep_old(struct story *s)
{
    write_everywhere(s);
    story_run(s, ELECTION_TICKS);
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++)
        m->old = m->used ? volume_copy(s, m->volume) : NULL;
}

static void found(struct story *s, struct step step)
{
    plan(s, step);
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (names(step, m)) machine_start(m);
    }
    for (int i = 0; i < 10 && (i == 0 || serving(s, NULL) == NULL); i++)
        story_run(s, STEP_TICKS);
    keep_old(s);
}

static void grow(struct story *s, struct step step)
{
    found(s, (struct step){.machines = 1});
    for (struct machine *m = s->machines + 1; m < s->machines + MACHINES; m++) {
        if (names(step, m)) add(m);
    }
    keep_old(s);
}

static void wait(struct story *s, struct step step)
{
    story_run(s, WAIT_TICKS);
}

/* No client writes meanwhile. */
static void idle(struct story *s, struct step step)
{
    story_run(s, STEP_TICKS);
}

/* --- playing ---------------------------------------------------------------------------------- */

static const struct verb {
    const char *name;
    bool mishap;
    void (*each)(struct machine *m);
    void (*all)(struct story *s, struct step step);
} VERBS[] = {
    {"found", false, NULL, found},       {"grow", false, NULL, grow},
    {"plan", false, NULL, plan},         {"restore", false, NULL, restore},
    {"rebuild", false, NULL, rebuild},   {"wait", false, NULL, wait},
    {"idle", false, NULL, idle},         {"start", false, machine_start, NULL},
    {"stop", false, stop, NULL},         {"stall", false, stall, NULL},
    {"block", false, block, NULL},       {"add", false, add, NULL},
    {"announce", false, announce, NULL}, {"remove", false, remove_, NULL},
    {"mount", false, mount, NULL},       {"add-as-new", true, add_as_new, NULL},
    {"wipe", true, wipe, NULL},          {"unmount", true, unmount, NULL},
    {"rewind", true, rewind_, NULL},     {"corrupt", true, corrupt, NULL},
    {"force", true, force, NULL},        {"force-and-forget", true, force_and_forget, NULL}};

static const struct verb *parse(char *text, struct step *step)
{
    char *rest = NULL;
    const char *name = strtok_r(text, " ", &rest);
    for (const char *word; (word = strtok_r(NULL, " ", &rest)) != NULL;) {
        step->hasty |= strcmp(word, "+hasty") == 0;
        step->token |= strcmp(word, "+token") == 0;
        if (word[0] >= 'a' && word[0] < 'a' + MACHINES) step->machines |= 1U << (word[0] - 'a');
    }
    for (const struct verb *v = VERBS; v < VERBS + sizeof VERBS / sizeof *VERBS; v++) {
        if (name != NULL && strcmp(v->name, name) == 0) return v;
    }
    return NULL;
}

/* Clients try every member as soon as it is there, and once more when things have settled. */
static void play_step(struct story *s, char *text)
{
    struct step step = {.machines = 0};
    story_note(s, "--- %s", text);
    const struct verb *verb = parse(text, &step);
    if (verb == NULL) {
        story_fail(s, "usage: no step \"%s\"", text);
        return;
    }
    s->mishap |= verb->mishap;
    if (verb->all != NULL) verb->all(s, step);
    for (struct machine *m = s->machines; m < s->machines + MACHINES && verb->each != NULL; m++) {
        if (names(step, m)) verb->each(m);
    }
    judge_count_copies(s);
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (names(step, m)) restart(m);
    }
    story_run(s, 0);
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        if (names(step, m) && m->p != NULL && machine_writes(m) == 0) judge_write(m);
    }
    if (step.hasty || verb->all == idle) return;
    story_run(s, STEP_TICKS);
    write_everywhere(s);
    story_run(s, 2);
    judge_reads(s);
}

static void on_log(void *arg, const struct log_event *e)
{
    struct machine *m = arg;
    const char *verdict = NULL;
    const char *advice = "";
    for (const struct log_field *f = e->fields; f < e->fields + e->field_count; f++) {
        if (strcmp(f->name, "verdict") == 0) verdict = f->v.str;
        if (strcmp(f->name, "advice-code") == 0) advice = f->v.str;
    }
    if (strstr(e->msg, " isolated") != NULL)
        (void)snprintf(m->p->isolation_advice, sizeof m->p->isolation_advice, "%s", advice);
    if (verdict == NULL) return;
    (void)snprintf(m->advice, sizeof m->advice, "%s", advice);
    story_note(m->story, "%c: %s (%s)", 'a' + (int)machine_number(m), verdict, advice);
}

static bool logs(void *arg, enum log_level level)
{
    return false; /* spares raft the formatting; verdicts are emitted anyway */
}

struct story_outcome story_play(const char *text, uint64_t seed, bool tracing)
{
    struct story *s = calloc(1, sizeof *s);
    char steps[STORY_BYTES_MAX];
    char *rest = NULL;
    ASSERT(s != NULL);
    region_init(&s->region);
    prng_init(&s->prng, seed);
    s->tracing = tracing;
    s->pre_vote = strstr(text, "+no-pre-vote") == NULL;
    s->with_majority = strstr(text, "+majority") != NULL;
    s->last_id = MACHINES;
    for (struct machine *m = s->machines; m < s->machines + MACHINES; m++) {
        m->story = s;
        m->volume = volume_new(s);
        m->log = (struct log){.emit = on_log, .arg = m, .enabled = logs};
    }
    (void)snprintf(steps, sizeof steps, "%s", text);
    for (char *at = steps, *step; (step = strtok_r(at, ";", &rest)) != NULL; at = NULL)
        play_step(s, step + (*step == ' '));
    if (s->failure.text[0] == '\0') judge_end(s);
    const struct story_outcome outcome = {s->failure, s->unknowable};
    for (size_t i = 0; i < s->disk_count; i++)
        simdisk_free(s->disks[i]);
    region_reset(&s->region);
    free(s);
    return outcome;
}
