"""Normalizes names that the JVM, libraries and agents generate differently in each process.

Without normalization, every restart would add new functions, which would fragment flame graphs and increase storage.
The rules are Pyroscope's, so that a recording has the same functions in both systems. The rule for hidden classes also
accepts the ``+`` that the JDK's own recorder writes before their addresses.
"""

import re

_HEX = "[0-9a-f]+"

#: Pairs of a pattern for the whole name and the suffix that is appended to its first group.
_RULES: tuple[tuple[re.Pattern[str], str], ...] = (
    # jdk/internal/reflect/GeneratedMethodAccessor31
    (re.compile(r"(jdk/internal/reflect/GeneratedMethodAccessor)[0-9]+"), "_"),
    # OrderService$$Lambda$669.0x0000000800fd7318, Fib$$Lambda.0x00007ffa600c4da0, Fib$$Lambda$14+0x00007f.4711
    (re.compile(rf"(.+\$\$Lambda)(?:\$?[0-9]*[./+](?:0x)?{_HEX}(?:[./][0-9]+)?|[0-9]+)"), "_"),
    # libzstd-jni-1.5.1-16931311898282279136.so
    (re.compile(r"()(?:\.?/tmp/)?libzstd-jni-[0-9]+\.[0-9]+\.[0-9]+-[0-9]+\.so(?: \(deleted\))?"), "libzstd-jni-_.so"),
    # ./tmp/libamazonCorrettoCryptoProvider109b39cf33c563eb.so, or a folder with the library inside
    (
        re.compile(
            r"()(?:\.?/tmp/)?(?:lib)?amazonCorrettoCryptoProvider(?:NativeLibraries\.)?[0-9a-f]{16}"
            r"(?:/libcrypto|/libamazonCorrettoCryptoProvider)?\.so(?: \(deleted\))?"
        ),
        "libamazonCorrettoCryptoProvider_.so",
    ),
    # libasyncProfiler-linux-arm64-17b9a1d8156277a98ccc871afa9a8f69215f92.so
    (
        re.compile(
            r"()(?:\.?/tmp/)?libasyncProfiler-(?:linux-arm64|linux-musl-x64|linux-x64|macos)-"
            rf"{_HEX}\.so(?: \(deleted\))?"
        ),
        "libasyncProfiler-_.so",
    ),
    # OrderService$$EnhancerBySpringCGLIB$$3f2a91b0
    (re.compile(r"(.+\$\$EnhancerBySpringCGLIB\$\$).*"), "_"),
)


def may_differ(name: str) -> bool:
    """Return whether any normalization rule might apply to ``name``. This cheap check excludes nearly all names."""
    return "$$" in name or ".so" in name or "GeneratedMethodAccessor" in name


def without_generated_parts(name: str) -> str:
    """Replace the process-specific part of a class or method name with ``_``."""
    for pattern, ending in _RULES:
        match = pattern.fullmatch(name)
        if match is not None:
            name = match[1] + ending
    return name
