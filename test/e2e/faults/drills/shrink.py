"""Shrinks a failing story to a short one that fails in the same way."""


def without(items, item):
    return tuple(other for other in items if other != item)


def simpler(steps):
    """Yields the stories that are one edit simpler, the largest edits first."""
    def edited(index, **fields):
        return [*steps[:index], steps[index]._replace(**fields), *steps[index + 1:]]

    for end in range(2, len(steps) - 1):
        yield steps[:end]
    for index in range(1, len(steps)):
        yield steps[:index] + steps[index + 1:]
    if len(steps[0].options) > 1:
        yield edited(0, options=())
    if steps[0].verb == "grow":
        yield edited(0, verb="found")
    for name in steps[0].names[1:]:
        rest = [step._replace(names=without(step.names, name)) for step in steps]
        yield [step for step in rest if step.names]
    for index, step in enumerate(steps):
        for option in step.options:
            yield edited(index, options=without(step.options, option))
        for name in step.names if index and len(step.names) > 1 else ():
            yield edited(index, names=without(step.names, name))


def shrink(steps, first_failing):
    """Yields ever shorter stories. `first_failing` returns one of a list of stories, or None."""
    while steps := first_failing(list(simpler(steps))):
        yield steps
