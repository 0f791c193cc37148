"""Parses ``/proc/<pid>/task/<tid>/syscall``."""

from __future__ import annotations

import os
from enum import Enum, auto
from typing import Final, NamedTuple


class KernelWait(Enum):
    """The kinds of system calls in which a thread can wait."""

    READ = auto()
    WRITE = auto()
    RECEIVE = auto()
    SEND = auto()
    POLL = auto()
    ACCEPT = auto()
    CONNECT = auto()
    SLEEP = auto()
    CHILD = auto()
    FILE_LOCK = auto()
    OPEN = auto()
    SIGNAL = auto()
    FUTEX = auto()


#: The numbers of the system calls on x86-64, and on the architectures with the generic table, such as ARM64.
_NUMBERS: Final = {
    KernelWait.READ: ((0, 19), (63, 65)),
    KernelWait.WRITE: ((1, 20), (64, 66)),
    KernelWait.RECEIVE: ((45, 47), (207, 212)),
    KernelWait.SEND: ((44, 46), (206, 211)),
    KernelWait.POLL: ((7, 23, 232, 270, 271, 281, 441), (22, 72, 73, 441)),
    KernelWait.ACCEPT: ((43, 288), (202, 242)),
    KernelWait.CONNECT: ((42,), (203,)),
    KernelWait.SLEEP: ((35, 230), (101, 115)),
    KernelWait.CHILD: ((61,), (260,)),
    KernelWait.FILE_LOCK: ((72, 73), (25, 32)),
    KernelWait.OPEN: ((2, 257), (56,)),
    KernelWait.SIGNAL: ((34, 128, 130), (133, 137)),
    KernelWait.FUTEX: ((202,), (98,)),
}
_COLUMNS: Final = {"x86_64": 0, "aarch64": 1, "riscv64": 1, "loongarch64": 1}
_FUTEX_TIMEOUT: Final = 3  # the index of that argument


class SystemCall(NamedTuple):
    """The call in which a thread waits."""

    kind: KernelWait
    target: int  #: the first argument as a C int: a file descriptor or a pid
    has_timeout: bool  #: only known of a futex


def parse_system_call(text: str, machine: str = os.uname().machine) -> SystemCall | None:
    """Return None if the thread is running, the text is empty, or the call or the architecture is unknown."""
    number, *arguments = text.split() or [""]
    if not number.isdecimal() or len(arguments) <= _FUTEX_TIMEOUT or machine not in _COLUMNS:
        return None
    for kind, numbers in _NUMBERS.items():
        if int(number) in numbers[_COLUMNS[machine]]:
            target = (int(arguments[0], 16) + 2**31) % 2**32 - 2**31
            return SystemCall(kind, target, kind is KernelWait.FUTEX and int(arguments[_FUTEX_TIMEOUT], 16) != 0)
    return None
