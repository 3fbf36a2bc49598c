from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.sql.catalog.asking import read_questions
from tests.sql.catalog.record import QUESTIONS

if TYPE_CHECKING:
    from tests.sql.catalog.asking import Asker, Question

ALL = {
    f"{path.stem}: {question.title}": question
    for path in sorted(QUESTIONS.glob("*.txt"))
    for question in read_questions(path)
}


@pytest.mark.slow
@pytest.mark.parametrize("question", ALL.values(), ids=ALL)
def test_catalog_query_matches_postgresql(server: Asker, question: Question) -> None:
    answer = server.answer(question)
    # The order of rows with equal sort keys is unspecified.
    assert question.difference or sorted(answer) == sorted(question.answer)
