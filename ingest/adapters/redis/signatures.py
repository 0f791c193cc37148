"""Signs data with ``PHLARE_SECRET_KEY``, so that a process can trust what it reads from Redis."""

import hmac

from django.utils.crypto import salted_hmac

SIGNATURE_BYTES = 32


def signature_of(name: str, content: bytes) -> bytes:
    """Sign ``content`` together with ``name``, so that the signature is not valid under any other name."""
    signature: bytes = salted_hmac(f"{__name__}:{name}", content, algorithm="sha256").digest()
    return signature


def is_signed(name: str, content: bytes, signature: bytes) -> bool:
    """Return whether ``signature`` was made by this installation for ``name`` and ``content``."""
    return hmac.compare_digest(signature_of(name, content), signature)
