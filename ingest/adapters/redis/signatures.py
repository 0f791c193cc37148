"""Signatures by ``PHLARE_SECRET_KEY``, for what a process takes from Redis and has to trust."""

from __future__ import annotations

import hmac

from django.utils.crypto import salted_hmac

SIGNATURE_BYTES = 32


def signature_of(name: str, content: bytes) -> bytes:
    """Return the signature of ``content``, which holds under this name only."""
    signature: bytes = salted_hmac(f"{__name__}:{name}", content, algorithm="sha256").digest()
    return signature


def is_signed(name: str, content: bytes, signature: bytes) -> bool:
    """Return whether a process of this installation has signed ``content`` under this name."""
    return hmac.compare_digest(signature_of(name, content), signature)
