"""The text of a notebook's cells takes bounded memory."""

from phlareweb.agent.delivery.cell_texts import MAX_BYTES, CellTexts
from phlareweb.agent.delivery.source_files import SourceRequest


def test_the_oldest_cells_lose_their_text() -> None:
    cells, request = CellTexts(), SourceRequest(1, 0, 0)
    for number in (1, 2, 2, 3):
        cells.add(f"/notebook/In[{number}]", f"x = {number}\n" + "#" * (MAX_BYTES // 3))

    found = [cells.read_source(request, f"/notebook/In[{number}]") for number in (1, 2, 3)]
    assert [cell and cell.line(1) for cell in found] == [None, "x = 2", "x = 3"]
