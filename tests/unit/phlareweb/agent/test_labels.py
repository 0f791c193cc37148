"""Sets of labels have short names, of which there is an end."""

from __future__ import annotations

from phlareweb.agent.labels import NO_LABELS, LabelSet, LabelSets


def test_a_text_and_a_number_stand_for_one_set():
    sets = LabelSets()
    labels = {"route": "/cart", "view": "cart"}

    assert sets.of(labels) is sets.of(dict(labels))
    assert sets.of({"route": "/"}).number == 2
    assert sets.all()[0] == LabelSet(labels, "route=/cart view=cart", 1)
    assert sets.of({}) == NO_LABELS


def test_values_without_end_are_not_kept():
    sets = LabelSets()
    known = sets.of({"user": "0"})
    for number in range(2 * LabelSets.MAX):
        sets.of({"user": str(number)})

    assert len(sets.all()) == LabelSets.MAX
    assert sets.of({"user": "another"}) == LabelSet({"user": "another"}, "", 0)
    assert sets.of({"user": "0"}) is known
