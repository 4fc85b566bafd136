"""Draw the results of the recovery benchmark. Needs matplotlib, which the `plot` extra installs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import matplotlib
from matplotlib.figure import Figure as Canvas

from bench.targets import Figure

_BARE, _OURS = "#9aa0a6", "#1a73e8"
_WIDTH = 0.38


def draw(sizes: Sequence[tuple[str, Mapping[str, Figure]]], names: Sequence[str], path: Path) -> None:
    """Draw one panel for each of four named figures, with two bars per size. The suffix of `path` selects the format."""
    # Text stays text, and the same results give the same file.
    with matplotlib.rc_context({"svg.fonttype": "none", "svg.hashsalt": "requorum", "font.size": 9}):
        canvas = Canvas(figsize=(11, 6.4), layout="constrained")
        for axes, name in zip(canvas.subplots(2, 2).flat, names, strict=True):
            figures = [found[name] for _, found in sizes]
            series = (
                ("bare commands", _BARE, -_WIDTH / 2, [one.floor for one in figures]),
                ("Requorum", _OURS, _WIDTH / 2, [one.runbook for one in figures]),
            )
            for label, color, shift, values in series:
                bars = axes.bar([at + shift for at in range(len(sizes))], values, _WIDTH, color=color, label=label)
                axes.bar_label(bars, [f"{one:.1f}" if one < 10 else f"{one:.0f}" for one in values], padding=2)
            labels = [f"{size}\n{found[name].ratio:.2f} ×" for size, found in sizes]
            axes.set_xticks(range(len(sizes)), [label.replace(", ", "\n") for label in labels])
            axes.set_title(f"{figures[0].title} ({figures[0].unit})", loc="left", fontweight="bold")
            axes.margins(y=0.12)
            axes.spines[["top", "right"]].set_visible(False)
        canvas.legend(*axes.get_legend_handles_labels(), loc="outside upper right", ncols=2, frameon=False)
        canvas.savefig(path, metadata={"Date": None} if path.suffix == ".svg" else None)
