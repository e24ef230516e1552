"""What was measured, and the table that shows it beside its targets."""
import json
import statistics


class Figures:
    """(row, figure, side) to one value a round."""

    def __init__(self):
        self.values = {}

    def add(self, row, figure, side, value):
        self.values.setdefault(row, {}).setdefault(figure, {}).setdefault(side, []).append(value)

    def merge(self, values):
        """Takes the `values` of others, which may have another side of the same row."""
        for row, figures in values.items():
            for figure, sides in figures.items():
                self.values.setdefault(row, {}).setdefault(figure, {}).update(sides)

    def get(self, row, figure, side):
        """If an older release of the peer was measured too, the peer is the better of the two."""
        sides = self.values.get(row, {}).get(figure, {})
        if side == "peer" and "older" in sides:
            better = max if figure.startswith("rate") else min
            return better(sides["peer"], sides["older"], key=statistics.median)
        return sides.get(side, [])

    def middle(self, row, figure, side):
        values = self.get(row, figure, side)
        return statistics.median(values) if values else None

    def ratio(self, row, figure):
        """Ours by theirs, round by round: (median, least, greatest)."""
        pairs = [a / b for a, b in zip(self.get(row, figure, "ours"), self.get(row, figure, "peer")) if b]
        return (statistics.median(pairs), min(pairs), max(pairs)) if pairs else None

    def save(self, path):
        with open(path, "w") as f:
            json.dump(self.values, f, indent=1)


HEAD = ("| row | figure | ours | peer | ours / peer (least-greatest) | target | met |\n"
        "|---|---|---|---|---|---|---|")


def number(value):
    return "-" if value is None else f"{value:,.0f}" if abs(value) >= 1000 else f"{value:.3g}"


def spread(ratio):
    return "-" if ratio is None else "%.2f (%.2f-%.2f)" % ratio


def verdict(ok):
    return "-" if ok is None else "yes" if ok else "NO"


def line(f, row, figure, target="-", ok=None):
    cells = [row, figure, number(f.middle(row, figure, "ours")), number(f.middle(row, figure, "peer")),
             spread(f.ratio(row, figure)), target, verdict(ok)]
    print("| " + " | ".join(cells) + " |", flush=True)


def at_least(f, row, figure, least):
    """A line whose ratio must reach `least`."""
    ratio = f.ratio(row, figure)
    line(f, row, figure, f">= {least:.3g} x", ratio and ratio[0] >= least)


def at_most(f, row, figure, most):
    """A line whose ratio must not exceed `most`."""
    ratio = f.ratio(row, figure)
    line(f, row, figure, f"<= {most:.3g} x", ratio and ratio[0] <= most)


def below(f, row, figure, bound):
    """A line whose own value must not exceed `bound`."""
    seen = f.middle(row, figure, "ours")
    line(f, row, figure, f"<= {bound:.4g}", None if seen is None else seen <= bound)
