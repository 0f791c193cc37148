"""Plants an endless loop and an endless allocation, neither with any check, in the code of a real server.

A request triggers a fault by containing its name. The faults are appended to the source of their modules, so that the
server cannot tell them from its own code.
"""

import shutil
from importlib.machinery import SourceFileLoader
from pathlib import Path

LOOP, ALLOCATION, ARRAY_ALLOCATION = "endless_loop", "endless_bytes", "endless_arrays"
HUGE_ALLOCATION = "huge_array"
_FUNCTIONS = {
    "ingest.profiles.prepare": "inflate_profile",
    "ingest.metrics.otlp.metrics": "_labels_of",
    "ingest.promql.evaluate": "Evaluator.evaluate",
    "ingest.profiles.exports.flame_page": "flame_page",
}
_FAULTS = f"""
def _with_faults(*arguments, _real=FUNCTION):
    import numpy
    text, held = repr(arguments), []
    while "{LOOP}" in text:
        pass
    while "{ALLOCATION}" in text:
        held.append(str(len(held)) * 50)
    while "{ARRAY_ALLOCATION}" in text:
        held.append(numpy.ones(1 << 20))
    if "{HUGE_ALLOCATION}" in text:
        numpy.empty(8 << 30, numpy.uint8)  # never touched, so harmless if it succeeds
    return _real(*arguments)
FUNCTION = _with_faults
"""


def install(folder: Path) -> dict[str, str]:
    """Return the environment of a cluster with the faults. ``folder`` must outlive the cluster."""
    shutil.copy(__file__, folder / "sitecustomize.py")
    return {"PYTHONPATH": str(folder)}


def _get_code(loader, name, get_code=SourceFileLoader.get_code):
    if name not in _FUNCTIONS:
        return get_code(loader, name)
    return compile(loader.get_source(name) + _FAULTS.replace("FUNCTION", _FUNCTIONS[name]), loader.path, "exec")


if __name__ == "sitecustomize":
    SourceFileLoader.get_code = _get_code
