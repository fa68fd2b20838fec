"""Lines over two logarithmic axes, as SVG: a cost that does not grow is a level line."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import ceil, floor, log10

WIDTH, HEIGHT = 720, 260
LEFT, RIGHT, TOP, BOTTOM = 70, 440, 36, 214  # of the area with the lines
COLORS = ("#0969da", "#bc4c00", "#1a7f37", "#8250df")

Lines = Mapping[str, Mapping[int, float]]


def svg(title: str, x_name: str, lines: Lines) -> str:
    head = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{HEIGHT}" font-family="sans-serif" '
    )
    ground = f'font-size="12"><title>{title}</title><rect width="100%" height="100%" fill="white"/>'
    names = _text(LEFT, 18, title, "start"), _text((LEFT + RIGHT) / 2, HEIGHT - 8, x_name, "middle")
    return "\n".join([head + ground, *names, *_drawn(lines), "</svg>\n"])


def _drawn(lines: Lines) -> Iterator[str]:
    sizes = sorted({size for line in lines.values() for size in line})
    powers = [log10(value) for line in lines.values() for value in line.values()]
    low, high = floor(min(powers)), ceil(max(powers))

    def x(size: float) -> int:
        return round(LEFT + (RIGHT - LEFT) * log10(size / sizes[0]) / log10(sizes[-1] / sizes[0]))

    def y(value: float) -> int:
        return round(BOTTOM - (BOTTOM - TOP) * (log10(value) - low) / (high - low))

    for value in (10**power for power in range(low, high + 1)):
        yield f'<path d="M{LEFT} {y(value)}H{RIGHT}" stroke="#d0d7de"/>'
        yield _text(LEFT - 8, y(value) + 4, f"{value:,}", "end")
    yield from (_text(x(size), BOTTOM + 18, f"{size:,}", "middle") for size in sizes)
    for number, (name, line) in enumerate(lines.items()):
        points = " ".join(f"{x(size)},{y(value)}" for size, value in line.items())
        yield f'<polyline points="{points}" fill="none" stroke="{COLORS[number]}" stroke-width="2"/>'
        legend = f"{name}: {line[sizes[0]]:,.0f} → {line[sizes[-1]]:,.0f}"
        yield _text(RIGHT + 16, TOP + 12 + 20 * number, legend, "start", COLORS[number])


def _text(x: float, y: float, text: str, anchor: str, color: str = "#1f2328") -> str:
    return f'<text x="{x:g}" y="{y:g}" text-anchor="{anchor}" fill="{color}">{text}</text>'
