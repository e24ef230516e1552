"""The table of `shapes`, worst first, and its summary against the targets."""
from lib.figures import number, verdict
from lib.shape import Shape

COLUMNS = {"cpu_ms": "CPU, ms", "memory_mib": "peak memory, MiB", "sent_mb": "sent, MB",
           "time_ms": "time, ms", "reads": "device reads", "writes": "device writes",
           "growth": "CPU at 10 n"}
GROWTH_MAX = 13
# On an aged, uncached store: operation, figure, the greatest ratio.
UNCACHED = (("start", "reads", 1), ("backup", "reads", 1.5), ("put", "writes", 2),
            ("put-large", "writes", 2), ("list-beside-gets", "p90_ms", 1))


def ratios(figures, figure):
    """Returns the median ratio of each point that has one."""
    return {name: found[0] for name in figures.values if (found := figures.ratio(name, figure))}


def is_cryptography(name):
    shape = Shape(name)
    return shape.operation == "authenticate" or (shape.operation == "connect" and "tls" in shape)


def row(*cells):
    print("| " + " | ".join(cells) + " |")


def print_table(figures):
    cpu = ratios(figures, "cpu_ms")
    row("point", "CPU ratio", *COLUMNS.values())
    row("---", *["---:"] * (1 + len(COLUMNS)))
    for name in sorted(figures.values, key=lambda name: -cpu.get(name, 0)):
        cells = [" / ".join(number(figures.middle(name, figure, side)) for side in ("ours", "peer")
                            if figures.get(name, figure, side)) for figure in COLUMNS]
        row(name, f"{cpu[name]:.2f}" if name in cpu else "-", *cells)


def print_bound(title, values, most):
    if values:
        worst = max(values, key=values.get)
        above = sum(value > most for value in values.values())
        row(f"{title} <= {most}", f"{above} of {len(values)} above; the highest is "
            f"{values[worst]:.2f}, {worst}", verdict(above == 0))


def print_summary(figures):
    cpu = ratios(figures, "cpu_ms")
    row("target", "measured", "met")
    row("---", "---", "---")
    print_bound("CPU ratio", {n: r for n, r in cpu.items() if not is_cryptography(n)}, 1)
    print_bound("CPU ratio of handshakes and password hashes",
                {n: r for n, r in cpu.items() if is_cryptography(n)}, 1.1)
    if cpu:
        low = sum(ratio <= 0.5 for ratio in cpu.values())
        row("CPU ratio <= 0.5 at three quarters of the points", f"{low} of {len(cpu)}",
            verdict(4 * low >= 3 * len(cpu)))
    print_bound("peak memory ratio", ratios(figures, "memory_mib"), 1)
    print_bound("our CPU at 10 n", {name: growth for name in figures.values
                                    if (growth := figures.middle(name, "growth", "ours"))},
                GROWTH_MAX)
    for operation, figure, most in UNCACHED:
        print_bound(f"aged, uncached {operation}: ratio of {figure}",
                    {name: ratio for name, ratio in ratios(figures, figure).items()
                     if Shape(name).operation == operation
                     and Shape(name).options >= {"aged", "uncached"}}, most)
