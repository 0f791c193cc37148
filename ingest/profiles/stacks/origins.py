"""The library and the file that a function comes from, by the habits of languages and their profilers."""

from __future__ import annotations

import posixpath
import re
from typing import Final

UNKNOWN: Final = "(unknown)"

#: Paths that name their library, in the first group. The first that matches counts.
_BY_FILE: Final = tuple(
    re.compile(pattern, re.ASCII)
    for pattern in (
        r".*(?:^|/)(?:site|dist)-packages/([^/.]+)",
        r".*(?:^|/)node_modules/((?:@[^/]+/)?[^/]+)",
        r".*/gems/([^/]+?)-\d[^/]*/",
        r".*/\.cargo/registry/src/[^/]+/([^/]+?)-\d+\.\d[^/]*/",
        r"/rustc/[^/]+/library/([^/]+)/",
        r".*/vendor/([^/]+/[^/]+)/.*\.php$",
        r"(?i).*/(?:lib(?:64)?/python[\d.]+t?|python\d+/lib)/([^/.]+)",
        r"<frozen (\w+)",
        r"(node):",
        r"(?:.*/)?([^/]+\.(?:so|dylib|dll))(?:\.[\d.]+)?$",  # perf has the binary in place of the file
        r"(?![/.]|[A-Za-z]:)([^/.]+)(?:/.*)?\.py$",  # py-spy has paths from where Python imports
    )
)
_GO_MODULE: Final = re.compile(r"(?:.*/pkg/mod/)?([^/@][^@]*)@v\d", re.ASCII)
#: The package of a function of Go; dots in its last part are escaped.
_GO_PACKAGE: Final = re.compile(r"((?:[^/(\[]+/)*[^/.]+)\.")
#: Two parts of the packages of the platform, three of those that begin with a domain, before the name of a class.
_JAVA_PACKAGE: Final = re.compile(
    r"(?=(?:[a-z]\w*[./])+[A-Z])((?:javax?|jdk|sun|scala|kotlinx?)(?:[./][a-z]\w*)?|[a-z]\w*(?:[./][a-z]\w*){0,2})[./]",
    re.ASCII,
)
_JVM_FILES: Final = (".java", ".kt", ".scala", ".groovy", ".clj")
_BINARY_IN_NAME: Final = re.compile(r"([\w+-]+\.so)\b", re.ASCII)


def file_of(file: str, binary: str) -> str:
    """Return the source file of a function, else its binary."""
    return file or binary or UNKNOWN


def library_of(name: str, file: str, binary: str) -> str:
    """Return the library of a function: its package, module or binary; the folder for code that is not installed."""
    path = file.replace("\\", "/")
    if path.endswith((".go", ".s")) and (found := _GO_MODULE.match(path) or _GO_PACKAGE.match(name)):
        return found[1]
    for pattern in _BY_FILE:
        if found := pattern.match(path):
            return found[1]
    if (not path or path.endswith(_JVM_FILES)) and (found := _BINARY_IN_NAME.match(name) or _JAVA_PACKAGE.match(name)):
        return found[1].replace("/", ".")
    if binary and (not path or path.endswith((".c", ".cc", ".cpp", ".h", ".hpp", ".S"))):
        return re.sub(r"(?<=\.so)[.\d]+$", "", posixpath.basename(binary))
    folder = posixpath.dirname(path)
    return f"{folder.rstrip('/')}/" if folder else path or UNKNOWN
