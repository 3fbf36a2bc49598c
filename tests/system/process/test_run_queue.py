"""The run queue is read from the kernel's load file."""

from dsdbd.system.process.run_queue import are_cpus_busy


def test_only_a_long_run_queue_counts_as_busy(tmp_path):
    load = tmp_path / "loadavg"
    assert not are_cpus_busy(load)
    for text, is_busy in (("9.0 9.0 9.0 1/500 7", False), ("0.0 0.0 0.0 99999/100000 7", True), ("", False)):
        load.write_text(text)
        assert are_cpus_busy(load) is is_busy
