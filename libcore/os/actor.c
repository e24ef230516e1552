/* Actors of the programs: walks that are stepped to their end at once. */
#include "os/actor.h"

#include "base/list.h"
#include "os/actor_core.h"

static void walk_to_end(struct actor *a, struct actor_walk w)
{
    while (w.step != ACTOR_DONE) {
        actor_step(a, &w);
    }
}

static void carry_on(struct task *t)
{
    struct actor_seat *seat = LIST_OBJECT(t, struct actor_seat, task);
    struct actor *a = seat->actor;
    atomic_store(&seat->posted, false);
    if (atomic_exchange(&a->scheduled_ns, 0) == 0) return; /* another loop was faster */
    if (seat->loop != NULL) a->last = seat;
    walk_to_end(a, actor_walk_continue());
}

/* Returns false if the loop has not even reached the previous offer, which then stands. */
static bool offer(struct actor_seat *seat)
{
    if (atomic_exchange(&seat->posted, true)) return false;
    if (seat->loop != NULL) {
        loop_post(seat->loop, &seat->task);
    } else {
        seat->actor->opts.post_aside(seat->actor->opts.arg, &seat->task);
    }
    return true;
}

static bool is_aside(struct actor *a)
{
    return atomic_load_explicit(&a->is_aside, memory_order_relaxed);
}

void actor_keep_aside(struct actor *a, bool aside)
{
    ASSERT(atomic_load(&a->busy) && a->opts.post_aside != NULL);
    atomic_store_explicit(&a->is_aside, aside, memory_order_relaxed);
}

void actor_schedule(struct actor *a)
{
    struct actor_seat *last = a->last; /* the next line gives the actor away */
    const bool goes_aside = is_aside(a) && !atomic_load(&a->aside.posted);
    atomic_store(&a->scheduled_ns, (actor_now_ns(a) + (goes_aside ? ACTOR_ASIDE_NS : 0)) | 1);
    if (goes_aside && offer(&a->aside)) return;
    if (!offer(&a->home)) (void)offer(last);
}

void actor_rescue(struct actor *a)
{
    const uint64_t since_ns = atomic_load(&a->scheduled_ns);
    if (since_ns == 0 || actor_now_ns(a) < since_ns + ACTOR_OVERDUE_NS) return;
    (void)offer(&a->home); /* it has no offer if the continuation went aside */
    for (size_t i = 0; i < a->opts.seat_count; i++) {
        if (a->opts.seats[i].loop != a->home.loop) (void)offer(&a->opts.seats[i]);
    }
}

static void seat_init(struct actor_seat *seat, struct actor *a, struct loop *loop)
{
    *seat = (struct actor_seat){.loop = loop, .actor = a, .task.run = carry_on};
}

void actor_init(struct actor *a, const struct actor_opts *opts)
{
    ASSERT(opts->handle != NULL);
    ASSERT(opts->loop != NULL);
    ASSERT(opts->clock != NULL);
    *a = (struct actor){.last = &a->home, .opts = *opts};
    seat_init(&a->home, a, opts->loop);
    seat_init(&a->aside, a, NULL);
    for (size_t i = 0; i < opts->seat_count; i++)
        seat_init(&opts->seats[i], a, opts->seats[i].loop);
    mpsc_init(&a->queue);
    atomic_init(&a->busy, false);
    if (opts->run_inputs_max == 0) a->opts.run_inputs_max = ACTOR_RUN_INPUTS_MAX;
    if (opts->run_ns_max == 0) a->opts.run_ns_max = ACTOR_RUN_NS_MAX;
}

void actor_deinit(struct actor *a)
{
    ASSERT(!atomic_load(&a->busy));
    ASSERT(mpsc_empty(&a->queue));
    ASSERT(a->batch == NULL);
}

void actor_post(struct actor *a, struct actor_input *input, bool may_run)
{
    walk_to_end(a, actor_walk_post(input, may_run && !is_aside(a)));
    actor_rescue(a);
}

bool actor_defer(struct actor *a, struct actor_input *input)
{
    ASSERT(atomic_load(&a->busy));
    if (a->batch == NULL && mpsc_empty(&a->queue)) return false;
    (void)mpsc_push(&a->queue, &input->link);
    return true;
}

/* Order matters: whoever takes the last input has set the flag before. */
bool actor_idle(struct actor *a)
{
    return mpsc_empty(&a->queue) && !atomic_load(&a->busy);
}
