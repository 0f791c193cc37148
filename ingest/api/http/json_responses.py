"""JSON responses. Uses msgspec, because the standard library is seven times slower on a large flame graph."""

from typing import Any

import msgspec
import numpy as np
from django.http import HttpResponse

from phlareweb.common.profiles.profile_type import ProfileType


def json_response(document: Any, status: int = 200) -> HttpResponse:
    """Return ``document`` as JSON; numpy arrays become lists."""
    return HttpResponse(_ENCODER.encode(document), status=status, content_type="application/json")


def about_values(profile_type: ProfileType) -> dict[str, Any]:
    """Return the response fields that describe the profile values in a result.

    See :class:`ingest.api.rest.serializers.ValuesResponse`.
    """
    return {"unit": profile_type.sample_unit, "in_use": profile_type.is_gauge}


def _plain(value: Any) -> Any:
    if isinstance(value, np.ndarray):
        return value.tolist()
    if isinstance(value, np.generic):
        return value.item()
    raise TypeError(f"{type(value).__name__} cannot be encoded as JSON")


_ENCODER = msgspec.json.Encoder(enc_hook=_plain)
