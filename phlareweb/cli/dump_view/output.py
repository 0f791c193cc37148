"""The output of ``phlare dump``, from the dumps of a program that is still running."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence

from phlareweb.agent.delivery.dumps import ProcessDump
from phlareweb.agent.delivery.procfs import program_start_ns
from phlareweb.agent.delivery.source_files import SourceRequest, read_source
from phlareweb.cli.dump_view.layout import dump_document, dump_lines
from phlareweb.cli.dump_view.peers import Peers
from phlareweb.cli.dump_view.view import DumpView
from phlareweb.cli.run_summary.own_code import OwnCode
from phlareweb.common.text.terminal import printable_lines


def dump_text(dumps: Sequence[ProcessDump], as_json: bool, is_full: bool) -> str:
    """Return the text to print. It reads the program's source files, and its peers in ``/proc``."""
    source = SourceRequest(program_start_ns(dumps[0].pid), os.geteuid(), os.getegid())
    view = DumpView(dumps, lambda path: read_source(source, path), OwnCode(tuple(dumps[0].packages)), Peers())
    return json.dumps(dump_document(view)) + "\n" if as_json else printable_lines(dump_lines(view, is_full))
