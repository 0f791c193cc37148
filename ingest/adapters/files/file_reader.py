"""Entry point of the subprocess that parses large files. See :mod:`ingest.adapters.files.reader_loop`."""

import sys

from ingest.adapters.files.reader_loop import serve_calls
from ingest.profiles.formats.convert import convert_text
from ingest.profiles.formats.flame_chart import flame_chart_of_file
from ingest.profiles.formats.import_file import import_file
from ingest.profiles.formats.inspection import inspect_file, inspect_function
from ingest.profiles.uploads import read_upload

if __name__ == "__main__":
    served = import_file, inspect_file, inspect_function, flame_chart_of_file, convert_text, read_upload
    serve_calls(served, *map(int, sys.argv[1:]))
