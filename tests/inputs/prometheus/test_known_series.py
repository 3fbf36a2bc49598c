"""Labels map to the same series whether or not the key needs escaping."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.inputs.prometheus.known_series import BadSeries, classic_target, target_of
from dsdbd.inputs.series_names import rejection_reason, series_of_labels
from dsdbd.model.samples import Target

texts = st.sampled_from(["a", "b", "time", "web1:9100", "", "x y", "a,b", "c=d", "e\\", "ü", "f\ng", "#h", "\ti"])
labels = st.dictionaries(st.sampled_from(["__name__", "job", "mode"]) | texts, texts, max_size=4)


@given(labels, st.booleans())
def test_labels_map_to_equivalent_series(tags: dict[str, str], in_order: bool) -> None:
    sent = [(name.encode(), value.encode()) for name, value in (sorted(tags.items()) if in_order else tags.items())]
    series = series_of_labels(tags.get("__name__") or "prom_metric_not_specified", tags)
    reason = rejection_reason(series, series.key())
    try:
        assert target_of(sent) == (series.measurement, series.key(), "value")
    except BadSeries as error:
        assert "empty name" in error.args[1] if "" in tags else error.args == (series.key(), reason)
    else:
        assert reason is None


@given(
    st.dictionaries(st.text("Ale-0z ,\\é", min_size=1, max_size=3), st.text("a=\n", max_size=2)),
    st.text("m #=\\", max_size=3),
)
def test_bucket_series_have_the_labels_of_their_histogram(tags: dict[str, str], name: str) -> None:
    def target(**more: str) -> Target:
        return target_of([(key.encode(), value.encode()) for key, value in (tags | more).items()])

    assert classic_target(target(__name__=name, le=""), "_bucket", "+Inf") == target(
        __name__=f"{name}_bucket", le="+Inf"
    )
