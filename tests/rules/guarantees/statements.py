"""Links tests to the statements of docs/concepts/guarantees.md. ``test_coverage.py`` checks that none is missed."""


def guarantee(*quotations):
    """Mark a fast test as a check of the sentences or table rows that contain these literal strings."""
    return lambda test: test
