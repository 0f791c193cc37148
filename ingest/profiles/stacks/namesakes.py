"""Tells apart functions that have the same name in different files."""

from collections import defaultdict
from dataclasses import replace

import numpy as np

from ingest.profiles.stacks.columns import StackProfile


def with_distinct_names(profile: StackProfile) -> StackProfile:
    """Add the file to each name that several files define, as in ``process (billing/tasks.py)``.

    A file is identified by its name and folder, because hosts and releases may install it under different prefixes.
    """
    symbols = profile.symbols
    strings = symbols.strings()
    names = [strings[at] for at in symbols.function_name.tolist()]
    files = ["/".join(strings[at].replace("\\", "/").split("/")[-2:]) for at in symbols.function_filename.tolist()]
    files_of: dict[str, set[str]] = defaultdict(set)
    for name, file in zip(names, files, strict=True):
        if name and file:
            files_of[name].add(file)
    shared = [at for at, name in enumerate(names) if files[at] and len(files_of[name]) > 1]
    added = [f"{names[at]} ({files[at]})".encode() for at in shared]
    function_name = symbols.function_name.copy()
    function_name[shared] = len(strings) + np.arange(len(shared))
    ends = symbols.string_offsets[-1] + np.cumsum([len(text) for text in added], dtype=np.int64)
    renamed = replace(
        symbols,
        function_name=function_name,
        string_offsets=np.concatenate((symbols.string_offsets, ends)),
        string_bytes=np.concatenate((symbols.string_bytes, np.frombuffer(b"".join(added), np.uint8))),
    )
    return StackProfile(renamed, profile.node_self)
