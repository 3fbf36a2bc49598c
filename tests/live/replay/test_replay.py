"""This version responds to the recorded requests, statements and commands of each release as that release did."""

import json
import math

import pytest

from tests.compatibility.accepted import accepted
from tests.live.released import RELEASES
from tests.live.replay.record import steps_of
from tests.live.replay.session import RECORDINGS, Session


def is_compatible(recorded, found):
    """Compare two outcomes. An object can gain keys other than ``error``."""
    if isinstance(recorded, dict) and isinstance(found, dict):
        keys = recorded.keys() | (found.keys() & {"error", "series"})
        return all(key in recorded and key in found and is_compatible(recorded[key], found[key]) for key in keys)
    if isinstance(recorded, list) and isinstance(found, list):
        return len(recorded) == len(found) and all(map(is_compatible, recorded, found))
    if isinstance(recorded, float) and isinstance(found, float):
        return math.isclose(recorded, found, rel_tol=1e-12)  # The last digit of an estimate depends on the processor.
    return recorded == found and isinstance(recorded, bool) == isinstance(found, bool)


def problems_of(outcomes, exceptions):
    """Yield the differences that no exception explains, and the unused exceptions."""
    unused = list(exceptions)
    for step, recorded, found in outcomes:
        if recorded and "names" in recorded:
            differences = [{"missing": name} for name in recorded["names"] if name not in found["names"]]
        else:
            differences = [] if is_compatible(recorded, found) else [found]
        for difference in differences:
            if used := [one for one in unused if one["step"] == step and is_compatible(one["now"], difference)]:
                unused.remove(used[0])
            else:
                before = "" if "missing" in difference else f"\n  recorded: {json.dumps(recorded)}"
                yield f"{step}{before}\n  now: {json.dumps(difference)}"
    yield from (f"unused exception: {one['step']}: {one['now']}" for one in unused)


def replayed(run, recording, options):
    """Yield each step with its recorded and its new outcome.

    An entry with an option applies to all steps that start with its ``step``. If such a step has another outcome than
    the recorded one, that must match the entry, and the step is repeated with the option.
    """
    unused = list(options)
    for step, recorded in recording:
        found = run(step)
        for one in options:
            if step.startswith(one["step"]) and is_compatible(one["now"], found) and not is_compatible(recorded, found):
                found, unused = run(step, one["option"]), [other for other in unused if other is not one]
        yield step, recorded, found
    yield from ((f"unused option: {one['step']}", one["now"], {}) for one in unused)


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES)
def test_replay(cluster, release):
    recording = list(map(json.loads, (RECORDINGS / f"{release}.jsonl").read_text().splitlines()))
    assert [step for step, _ in recording] == list(steps_of(release)), f"run tests.live.replay.record {release}"
    session = Session(cluster, release, is_recording=False)
    entries = [one | {"now": json.loads(one["now"])} for one in accepted("replay", release)]
    outcomes = replayed(session, recording, [one for one in entries if "option" in one])
    if problems := list(problems_of(outcomes, [one for one in entries if "option" not in one])):
        pytest.fail("\n".join(problems), pytrace=False)


def test_differences_and_unused_exceptions_are_reported():
    exception = {"step": "s", "now": {"exit": 1}}
    for recorded, found, exceptions, count in [
        ({"exit": 0}, {"exit": 0, "more": 1}, [], 0),
        ({"exit": 0}, {"exit": 0, "error": ""}, [], 1),
        ({"exit": 0}, {"exit": 1}, [exception], 0),
        ({"exit": 0}, {"exit": 2}, [exception], 2),
        ({"exit": 1}, {"exit": 1}, [exception], 1),
        ({"names": ["a", "b"]}, {"names": ["b", "c"]}, [], 1),
    ]:
        assert len(list(problems_of([("s", recorded, found)], exceptions))) == count


def test_option_must_restore_the_recorded_outcome():
    entry = {"step": "s", "now": {"rows": True}, "option": "old"}
    recorded, other = {"rows": True, "v": 1}, {"rows": True, "v": 2}
    for by_option, count in [
        ({"": other, "old": recorded}, 0),
        ({"": other, "old": other}, 1),
        ({"": {"rows": False}, "old": recorded}, 2),
        ({"": recorded}, 1),
    ]:
        outcomes = replayed(lambda _, option="", known=by_option: known[option], [("s 1", recorded)], [entry])
        assert len(list(problems_of(outcomes, []))) == count
