"""The README's plot, as SVG: the latency of writes through a compaction, ours and upstream's."""
import math

from lib.cluster_plots import STYLES
from lib.volume_work import PLOT_STEP_S

ROW = "compaction P10 1"
WIDTH, HEIGHT = 640, 250
LEFT, RIGHT, TOP, BOTTOM = 64, 624, 56, 206


def ticks(most):
    """Returns at most six round numbers from 0, of which the last is at least `most`."""
    unit = 10 ** math.floor(math.log10(most / 5))
    step = next(unit * factor for factor in (1, 2, 5, 10) if 5 * unit * factor >= most)
    return [step * i for i in range(math.ceil(most / step) + 1)]


def text(x, y, words, anchor="middle", colour="#444"):
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" fill="{colour}">{words}</text>'


def svg(f):
    """Each side is shown by the round with its median p99."""
    def x(seconds):
        return LEFT + (RIGHT - LEFT) * (seconds - first) / (last - first)

    def y(ms):
        return BOTTOM - (BOTTOM - TOP) * ms / levels[-1]
    curves = {}
    for side in ("peer", "ours"):
        rounds = sorted(zip(*(f.get(ROW, name, side) for name in ("p99_ms", "seconds", "plot"))))
        curves[side] = rounds[len(rounds) // 2]
    times, values = zip(*(point for *_, points in curves.values() for point in points))
    first, last, levels = min(times), max(times), ticks(max(values))
    parts = [f'<rect width="{WIDTH}" height="{HEIGHT}" fill="#fff"/>',
             text(LEFT, 18, f"Slowest write of each {PLOT_STEP_S} s, on an emulated volume with "
                  "500 IOPS", "start"),
             text((LEFT + RIGHT) / 2, HEIGHT - 8, "seconds since the compaction began")]
    for ms in levels:
        parts += [f'<path d="M{LEFT} {y(ms):.0f}H{RIGHT}" stroke="#ddd"/>',
                  text(LEFT - 6, y(ms) + 4, f"{ms:,g} ms", "end")]
    parts += [text(x(s), BOTTOM + 16, f"{s:g}") for s in ticks(last) if s <= last]
    for place, (side, (p99_ms, seconds, points)) in enumerate(curves.items()):
        name, colour = STYLES[side]
        line = " ".join(f"{x(s):.0f},{y(ms):.1f}" for s, ms in points)
        parts += [f'<polyline points="{line}" fill="none" stroke="{colour}" stroke-width="2"/>',
                  text(LEFT + 280 * place, 38,
                       f"{name}: p99 {p99_ms:,.0f} ms, done in {seconds:.0f} s", "start", colour)]
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{HEIGHT}" '
                      'font-family="sans-serif" font-size="12">', *parts, "</svg>\n"])
