"""Draws a story from a seed."""
import random

from story import HANDED_OVER, NAMES, OPTIONS, Step, options_of

WEIGHTS = {"stop": 3, "kill": 2, "wipe": 4, "unmount": 3, "rewind": 2, "copy": 2, "restore": 4,
           "force": 2, "add": 2, "remove": 2, "upgrade": 1, "rollback": 1, "fill": 2, "damage": 3,
           "mute": 1, "stale": 1, "skew": 1}
# The step that ends a lasting action. It comes at any later point.
ENDINGS = {"stop": "start", "kill": "start", "unmount": "mount", "fill": "free"}
CHANCES = {"rejoin": 0.5, "careful": 0.5, "scrub": 0.5, "lax": 0.4, "live": 0.3, "hasty": 0.15,
           "overwritten": 0.5, "no-pre-vote": 0.1, "periodic-check": 0.15, "killed": 0.15}
USUAL_CHANCE = 0.25
EARLIER = ("release", "upstream")


def draw_earlier(rng, lacking):
    return rng.choice([option for option in EARLIER if option not in lacking])


def draw_options(rng, verb, lacking):
    if verb == "rollback":
        drawn = [draw_earlier(rng, lacking)]
    elif verb == "copy":  # its options exclude each other
        drawn = [rng.choice(OPTIONS[verb])] if rng.random() < 0.6 else []
    else:
        drawn = [option for option in (*OPTIONS[verb], "hasty")
                 if option not in EARLIER and rng.random() < CHANCES.get(option, USUAL_CHANCE)]
    return tuple(option for option in drawn if option not in lacking)


def draw_subset(rng, names, previous):
    """Any subset can come, but operators mostly act on one, on all, on the same or on the rest."""
    one = [rng.choice(names)]
    subset = rng.choice([one, one, names[:1], names, previous, set(names) - set(previous),
                         rng.sample(names, rng.randint(1, len(names)))])
    return tuple(sorted(subset or one))


def draw_action(rng, verb, names, previous, lacking):
    subset = draw_subset(rng, names, previous)
    if verb == "add" and len(names) < len(NAMES) and rng.random() < 0.5:
        names.append(NAMES[len(names)])
        subset = (names[-1],)
    elif verb in ("add", "remove", "force") and rng.random() < 0.75:
        subset = (rng.choice(subset),)
    return Step(verb, subset, draw_options(rng, verb, lacking))


def generate(seed, lacking=()):
    """Returns the steps. `lacking` has the options whose programs are not available."""
    rng = random.Random(seed)
    names = list(NAMES[:rng.choice([1, 1, 2, 3, 3, 3, 3, 3, 4, 5])])
    weights = WEIGHTS if set(EARLIER) - set(lacking) else WEIGHTS | {"upgrade": 0, "rollback": 0}
    verbs = rng.choices(list(weights), list(weights.values()), k=rng.randint(2, 6))
    options = draw_options(rng, "found", (*lacking, "hasty"))
    if "upgrade" in verbs:
        options += (draw_earlier(rng, lacking),)
    if {"mute", "stale"} & set(verbs) and "names" not in options:
        options += ("names",)
    steps, endings = [Step(rng.choice(["found", "found", "grow"]), tuple(names), options)], []
    for verb in verbs:
        steps.append(draw_action(rng, verb, names, steps[-1].names, lacking))
        if verb in ENDINGS:
            ending = ENDINGS[verb]
            endings.append(Step(ending, steps[-1].names, draw_options(rng, ending, lacking)))
        while endings and rng.random() < 0.4:
            steps.append(endings.pop(rng.randrange(len(endings))))
    if HANDED_OVER & options_of(steps):
        steps[0] = steps[0]._replace(options=tuple(o for o in options if o != "names"))
    return steps + endings
