"""Random native histograms, and the two forms in which DSDB has stored their buckets."""

import math
from itertools import pairwise

from dsdbd.model.histograms import messages
from dsdbd.model.histograms.classic import classic_samples
from dsdbd.model.histograms.packing import CUSTOM_BOUNDS, pack, validated


def random_layout(choose):
    """Return the fields of a histogram that describe its buckets."""
    if choose.random() < 0.2:
        spans = [{"offset": choose.randrange(2), "length": choose.randrange(4)}]
        return {"schema": CUSTOM_BOUNDS, "custom_values": [0.5, 1, 3], "positive_spans": spans}
    layout = {"schema": choose.randint(-1, 2), "zero_threshold": choose.choice((0, 0.001, 0.001, 0.6))}
    for side, most in (("positive", 2), ("negative", 1)):
        offsets = [choose.randint(-2, 2), choose.randrange(3)][: choose.randint(most - 1, most)]
        layout[f"{side}_spans"] = [{"offset": offset, "length": choose.randrange(4)} for offset in offsets]
    return layout


def random_histogram(choose, layout, unit=1):
    """Return the fields of a histogram. It is a float histogram if ``unit`` is a float."""
    kind = type(unit).__name__
    count = unit * (0 if layout["schema"] == CUSTOM_BOUNDS else choose.choice((0, 1, 2, 3)))
    fields = layout | {f"zero_count_{kind}": count, "sum": 1.5}
    for side in ("positive", "negative"):
        counts = [unit * choose.randrange(5) for span in layout.get(f"{side}_spans", ()) for _ in range(span["length"])]
        count += sum(counts)
        if kind == "float":
            fields[f"{side}_counts"] = counts
        else:
            fields[f"{side}_deltas"] = [after - before for before, after in pairwise([0, *counts])]
    if choose.random() < 0.05:
        fields["sum"], count = math.nan, count + unit
    return fields | {f"count_{kind}": count}


def stored_forms(series, fields, time_ns):
    """Return the line with the marker ``__native__``, and the lines that version 0.3.0 stored instead."""
    histogram = validated(messages.Histogram(**fields))
    *finite, last = [f"{series},le={bound} value={value}" for _, bound, value in classic_samples(histogram)[2:]]
    released = [f"{line} {time_ns}" for line in (*finite, f"{last},__histogram__={len(finite) + 1}")]
    return f'{last},__histogram__=1,__native__="{pack(histogram)}" {time_ns}', released
