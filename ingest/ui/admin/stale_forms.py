"""Optimistic locking for the admin's forms.

A form submits all its fields, so saving an outdated one would silently undo another user's change. Each form therefore
carries a digest of every stored value that it showed.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final
from urllib.parse import parse_qsl, urlencode

from django import forms
from django.core.exceptions import ValidationError
from django.db.models import Model
from django.utils.crypto import salted_hmac

VERSIONS_FIELD: Final = "versions"


def versions_of(form: forms.BaseForm, inline_rows: Mapping[str, object]) -> str:
    """Return the value of the hidden field: a digest of the stored value of each field and inline."""
    return urlencode(_digests(form, inline_rows))


def rejecting_stale(form_class: Any, inline_rows: Callable[[], Mapping[str, object]]) -> Any:
    """Return a subclass of a model form that is invalid if it would overwrite a value that its user has not seen."""

    def clean(form: Any) -> Any:
        seen = dict(parse_qsl(form.data.get(VERSIONS_FIELD, "")))
        changed = [name for name, digest in _digests(form, inline_rows()).items() if seen.get(name, digest) != digest]
        # A field that has the stored value overwrites nothing, as when the same form is submitted twice.
        conflicts = [name for name in changed if name not in form.fields or name in form.changed_data]
        if conflicts:
            titles = ", ".join(str(form[name].label) if name in form.fields else name for name in conflicts)
            raise ValidationError(
                f"Nothing was saved, because these values have changed since you opened this page: {titles}. "
                "Open the page again, and repeat your change."
            )
        return form_class.clean(form)

    return type(form_class.__name__, (form_class,), {"clean": clean})


def _digests(form: forms.BaseForm, inline_rows: Mapping[str, object]) -> dict[str, str]:
    stored = {name: form.get_initial_for_field(field, name) for name, field in form.fields.items()}
    return {
        name: salted_hmac(__name__, repr(_comparable(value)), algorithm="sha256").hexdigest()[:16]
        for name, value in {**stored, **inline_rows}.items()
    }


def _comparable(value: object) -> object:
    """Replace the rows of a many-to-many field with their keys."""
    if isinstance(value, list) and all(isinstance(row, Model) for row in value):
        return sorted(row.pk for row in value)
    return value
