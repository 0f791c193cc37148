"""Which changes of files ``up --reload`` acts upon."""

import pytest

from phlareweb.server.up.sources import SourceWatch, syntax_problem


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "tasks.py").write_text("a = 1\n")
    (tmp_path / "page.html").write_text("")
    return tmp_path


def test_each_module_or_template_change_is_reported_once(folder):
    watch = SourceWatch([folder])
    assert watch.poll_changes() == []
    (folder / "tasks.py").write_text("a = 20\n")
    (folder / "page.html").unlink()
    (folder / "new.py").write_text("")
    (folder / "notes.txt").write_text("")
    assert watch.poll_changes() == [folder / "new.py", folder / "page.html", folder / "tasks.py"]
    assert watch.poll_changes() == []


def test_syntax_error_is_reported_with_its_location(folder):
    broken = folder / "broken.py"
    broken.write_text("a = 1\nb = = 2\n")
    assert f"{broken}, line 2" in syntax_problem([folder / "tasks.py", folder / "gone.py", broken])
    assert syntax_problem([folder / "tasks.py", folder / "gone.py", folder / "page.html"]) is None
