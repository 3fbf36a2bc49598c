"""Files in the OpenMetrics format and in Prometheus' text format."""

import gzip

import pytest

from dsdb_cli.commands.import_options import parse_import
from dsdb_cli.errors import ShellError
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.metrics.series import labels_text
from dsdb_cli.importing.metrics.writer import encode
from dsdb_cli.importing.source import InputProblem, Note, Points, Skipped
from dsdbd.model.histograms import messages

MS = 1_700_000_000_000


@pytest.fixture
def read(tmp_path):
    def read(text, *flags, after=""):
        path = tmp_path / "m"
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        return list(open_source(str(path), parse_import([str(path), "-database=d", *flags], {}).source).read(after))

    return read


def only(kind, items):
    return [item for item in items if isinstance(item, kind)]


def sent(items):
    return [
        (labels_text([(label.name, label.value) for label in series.labels]), one.timestamp, one.value)
        for batch in only(Points, items)
        for series in map(messages.TimeSeries.FromString, messages.WriteRequest.FromString(encode(batch)).timeseries)
        for one in series.samples
    ]


@pytest.mark.parametrize(
    ("text", "labels", "time_ms"),
    [
        (f"up 2 {MS}\n", "up{}", MS),
        (f' up {{ b = "}}" , a="x=1 y=2", }}\t2\t{MS} \r\n', 'up{a="x=1 y=2",b="}"}', MS),
        ('{"a.b","c d"="\\\\n"} 2 1.001\n# EOF', 'a.b{c d="\\\\n"}', 1001),
        ("up 2 -1.5\n# EOF\n\n", "up{}", -1500),
        ('up 2 1.7e9 # {a="b"} 5 6\n# EOF\n'.encode("utf-16"), "up{}", MS),
        ("# EOF\nup 2 0\n# EOF\n", "up{}", 0),
    ],
)
def test_sample(read, text, labels, time_ms):
    items = read(text)
    assert (sent(items), only(InputProblem, items)) == ([(labels, time_ms, 2)], [])


def test_samples_without_timestamps_share_one_time(read):
    items = read('a 1\nb 2 # {c="d"} 3 4\n# EOF\n')
    first, second = sent(items)
    assert first[1] == second[1] > MS
    assert any("without a timestamp" in note.text for note in only(Note, items))


@pytest.mark.parametrize(
    "line", ['m{a="1",a="2"} 1', "m{a=1} 1", '{a="1"} 1', "m 1,5", "m 1_0", "m1", "m 1 2 3", f"m 1 {MS}", "m 1 1e999"]
)
def test_invalid_line_is_rejected_with_its_number(read, line):
    items = read(f"m 1 1\n{line}\nm 2 2\n# EOF\n")
    assert [(one.place[-2:], one.rows, one.text) for one in only(InputProblem, items)] == [(":2", 1, line)]
    assert len(sent(items)) == 2


@pytest.mark.slow
@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_every_truncation_of_open_metrics_is_reported(read, pack):
    whole = pack(b'm{a="b"} 12 1700000000\nm{a="b"} 34 1700000001.5\n# EOF')
    for length in range(len(whole)):
        try:
            items = read(whole[:length])
        except ShellError:
            continue
        assert only(InputProblem, items) and not sent(items)


def test_selection_and_labels(read):
    text = 'a{j="x"} 1 1700000000\na{j="x"} 2 1800000000\na{j="xy",c="own"} 3 1700000000\na 4 1800000000\n'
    items = read(text, "-precision=s", '-match={j!~"x|z"}', "-to=2025-01-01", '-labels=c=eu, d="1,2"')
    assert sent(items) == [('a{c="own",d="1,2",j="xy"}', MS, 3)]
    assert only(Skipped, items) == [Skipped("in other series", 2), Skipped("outside the time range", 1)]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["-drop-labels=r"], "could merge different series"),
        (["-match=rate(a[1m])"], "expected a series selector"),
        (["-match=a offset 1h"], "expected a series selector"),
        (["-match=a", "-match=b"], "only once"),
        (["-labels=a"], "expected a list"),
        (["-source-header=secret"], "expected 'Name: value'"),
        (["-database="], "Specify the target database"),
        (["-match=a", "-delimiter=space"], "only to Prometheus metrics"),
    ],
)
def test_unusable_flags(read, flags, message):
    with pytest.raises(ShellError, match=message):
        read('a{r="1"} 1\na{r="2"} 1\n', *flags)


@pytest.mark.slow
def test_resuming_and_splitting_lose_nothing(read):
    text = "".join(f'm{{a="{"x" * 1000}{at % 3}"}} {at} {MS + at}\n' for at in range(1500))
    first, second = only(Points, read(text))
    assert sent(read(text, after=first.position)) == sent([second])
    assert sorted(value for *_, value in sent([first, second])) == list(range(1500))
    parts = list(first.parts(400))
    assert sent(parts) == sent([first])
    assert [(one.count, one.position) for one in parts] == [(400, ""), (400, ""), (first.count - 800, first.position)]
