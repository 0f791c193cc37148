"""Attributes a frame to a library, using the naming conventions of languages and profilers.

A library is identified as ``language:name``, such as ``python:json``, because names repeat across languages. Roll-ups
store these ids, so changing a rule splits a library's history at the time of the change.
"""

import re
from functools import lru_cache
from typing import Final

#: The library of frames that cannot be attributed by name, file or binary.
UNKNOWN: Final = ""
UNKNOWN_NAME: Final = "(unknown)"
#: Display names of the languages.
LANGUAGES: Final = {
    "dotnet": ".NET", "go": "Go", "java": "Java", "native": "native", "node": "Node", "python": "Python",
    "php": "PHP", "ruby": "Ruby", "rust": "Rust",
}  # fmt: skip
#: Only the start of a name and the end of a path are examined, since that is where the library appears.
_MAX_CHARS: Final = 512
#: Capacity of the cache of results, at about 400 bytes each. One page reads the same functions several times.
_CACHED_FUNCTIONS: Final = 8192
#: Java packages are cut to this many components, as in ``org.apache.kafka`` and ``java.util.regex``.
_JAVA_PARTS: Final = 3

#: Generic folder names that do not identify a project.
_ANY_PROJECT: Final = frozenset({"build", "cjs", "dist", "esm", "lib", "out", "src"})

#: Formats of profilers that embed the file in the function name: ``a.py:3 - f``, ``f (a.py:3)``, ``./a.js:f:3``.
_FILE_IN_NAME: Final = re.compile(
    r"(?P<before>\S+):-?\d+ - (?P<function>.*)|.* \((?P<behind>[^\s()]+?)(?::\d+)*\)|(?P<script>\S+?\.[cm]?[jt]sx?):.*"
)
_INSTALLED: Final = re.compile(r".*(?:(?:site|dist)-packages|/python\d[\d.]*t?|/Lib)/([^/]+)")
_FROZEN: Final = re.compile(r"<frozen (\w+)")
_NODE_CORE: Final = re.compile(r"node:(?:internal/(?:deps/)?)?(?:_?(http|tls|stream)(?:_|s/)|(\w+))")
_V8: Final = re.compile(r":?\((?:garbage collector|program)\)|Garbage Collection$|Node\.js$")
_NODE_MODULE: Final = re.compile(r".*node_modules/((?:@[^/]+/)?[^/]+)/")
_SCRIPT: Final = re.compile(r"\.[cm]?[jt]sx?$")
_GEM: Final = re.compile(r"(?:.*/)?gems/([^/]+?)-\d[^/]*/")
_COMPOSER: Final = re.compile(r"(?:.*/)?vendor/([^/]+/[^/]+)/")
#: Recognises Go by name alone: an import path, a pointer receiver, or a package that only Go has.
_GO_NAME: Final = re.compile(r"(?:[\w.~%-]+/)+[a-z][\w%-]*\.[\w(]|[a-z]\w*\.\(\*|(?:runtime|main|syscall)\.\w")
#: Some assembly functions of Go's standard library have no package in their names.
_GO_ASSEMBLER: Final = re.compile(r"(?:^|/src/)((?:runtime|internal|crypto|hash|math|syscall)[\w/]*)/\w+\.s$")
_JAVA_NAME: Final = re.compile(r"((?:[a-z]\w*[./])+)[A-Z][\w$]*[.$]|([A-Z]\w*)[\w$]*\.[\w$<]")
_RUST_CRATE: Final = re.compile(r"(?<![\w:])([a-z_][a-z\d_]*)::")
_RUST_HASH: Final = re.compile(r"::h[0-9a-f]{16}$")
_DOTNET_NAME: Final = re.compile(r"((?:System|Microsoft)\.\w+|[A-Z]\w*)[\w.]*!")
_SHARED_OBJECT: Final = re.compile(r"(?:\.?/\S*/)?([\w+.-]+?)(?:-\d[\w.-]*?)?\.(?:so|dylib|dll)\b")
_NAMESPACE: Final = re.compile(r"([a-z_]\w*)::")
_KERNEL: Final = re.compile(r"\[?(?:kernel|vmlinu[xz])\b")


def library_of(name: str, file: str = "", binary: str = "") -> str:
    """Return the library of a function, given its name, source file and binary. Any of them may be empty."""
    return _library_of(name[:_MAX_CHARS], file[-_MAX_CHARS:], binary[-_MAX_CHARS:])


@lru_cache(_CACHED_FUNCTIONS)
def _library_of(name: str, file: str, binary: str) -> str:
    file = file.replace("\\", "/")
    # The pattern backtracks at every character, and most names lack what it needs.
    if (":" in name or name.endswith(")")) and (written := _FILE_IN_NAME.fullmatch(name)):
        file = file or (written["before"] or written["behind"] or written["script"]).replace("\\", "/")
        name = written["function"] or name
    return _by_file(name, file) or _by_name(name) or _native(name, binary)


def language_and_name(library: str) -> tuple[str, str]:
    """Return the language and the name of a library for display."""
    language, _, name = library.partition(":")
    return (LANGUAGES.get(language, language), name) if library else ("", UNKNOWN_NAME)


def _by_file(name: str, file: str) -> str:
    if found := _FROZEN.match(file):
        return f"python:{found[1]}"
    if file.endswith((".py", ".pyx")):
        return f"python:{_python_package(file)}"
    if found := _NODE_CORE.match(file or name):
        return f"node:node:{found[1] or found[2]}"
    if _SCRIPT.search(file):
        return f"node:{found[1] if (found := _NODE_MODULE.match(file)) else _folder(file)}"
    if file.endswith(".rb"):
        return f"ruby:{found[1] if (found := _GEM.match(file)) else _folder(file)}"
    if file.endswith(".php"):
        return f"php:{found[1] if (found := _COMPOSER.match(file)) else _folder(file)}"
    if file.endswith(".rs") or _RUST_HASH.search(name):
        return f"rust:{found[1]}" if (found := _RUST_CRATE.search(name)) else ""
    if file.endswith(".go"):
        return f"go:{_go_package(name) or _folder(file)}"
    if found := _GO_ASSEMBLER.search(file):
        return f"go:{_go_package(name) or found[1]}"
    return ""


def _by_name(name: str) -> str:
    if _shared_object(name):
        return ""
    if _V8.match(name):
        return "node:V8"
    if found := _DOTNET_NAME.match(name):
        return f"dotnet:{found[1]}"
    if found := _JAVA_NAME.match(name):
        return f"java:{found[2] or '.'.join(re.split('[./]', found[1][:-1])[:_JAVA_PARTS])}"
    return f"go:{_go_package(name)}" if _GO_NAME.match(name) else ""


def _native(name: str, binary: str) -> str:
    """Return the library of a native frame.

    This is the frame's shared object if it has one, otherwise its C++ namespace, otherwise the executable.
    """
    base = binary.replace("\\", "/").rpartition("/")[2]
    if name.endswith("_[k]") or _KERNEL.match(base):
        return "native:kernel"
    if found := _shared_object(name) or _shared_object(base):
        return f"native:{found[1]}"
    if base in ("", "async-profiler"):  # async-profiler reports itself as the binary of every frame
        return UNKNOWN
    return f"native:{found[1] if (found := _NAMESPACE.match(name)) else base.strip('[]')}"


def _shared_object(text: str) -> re.Match[str] | None:
    """Match a text that begins with a shared object's path. The slow pattern runs only if a suffix may occur."""
    return _SHARED_OBJECT.match(text) if ".so" in text or ".d" in text else None


def _python_package(file: str) -> str:
    """Return the top-level package of a Python file, or the file's folder if the file is outside the Python
    installation.
    """
    if found := _INSTALLED.match(file):
        return found[1].partition(".")[0]
    if file.startswith(("/", ".")) or file[1:2] == ":":
        return _folder(file)
    return file.partition("/")[0].partition(".")[0]


def _go_package(name: str) -> str:
    """Return the import path in a Go function name.

    Receivers and type arguments may contain other paths. Go escapes dots in the last path component as ``%2e``.
    """
    plain = re.split(r"[(\[]", name, maxsplit=1)[0]
    dot = plain.find(".", plain.rfind("/") + 1)
    return plain[:dot].replace("%2e", ".").rpartition("vendor/")[2] if dot > 0 else ""


def _folder(file: str) -> str:
    """Return the name of a file's nearest parent folder that has a non-generic name.

    If there is no such folder, return the file's stem. Folders further up are not used, because they vary between
    hosts.
    """
    *folders, base = (part for part in file.split("/") if part.strip("."))
    return next((folder for folder in reversed(folders) if folder not in _ANY_PROJECT), base.partition(".")[0])
