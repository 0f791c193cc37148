"""Lets uploads use the parameter names of ``/ingest`` as aliases, so that these parameters are not mistaken
for labels.
"""

from collections.abc import Iterable

from ingest.profiles.formats.app_name import parse_app_name
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.text.token_text import TOKEN

_APP_NAME, _FROM, _SAMPLE_RATE, _UNITS = "name", "from", "sample_rate", "units"
_SPELLINGS = {
    "sampleRate": _SAMPLE_RATE,
    "samplerate": _SAMPLE_RATE,
    "sample-rate": _SAMPLE_RATE,
    "service.name": LABEL_SERVICE_NAME,
    "serviceName": LABEL_SERVICE_NAME,
    "service-name": LABEL_SERVICE_NAME,
    "spyName": "pyroscope_spy",
    _FROM: "time",
}
_PARAMETERS = frozenset({_SAMPLE_RATE, "time", "type", "format", _UNITS})
#: Parameters that agents send to ``/ingest``. They are ignored here.
_IGNORED = frozenset({"until", "aggregationType"})
#: Query parameters that other services use for credentials, in lower case and without punctuation.
_CREDENTIALS = frozenset(
    {"accesstoken", "apikey", "apitoken", "authorization", "authtoken", "ddapikey", "password", "token"}
)


def normalize_parameters(pairs: Iterable[tuple[str, str]]) -> dict[str, str] | Rejection:
    """Return parameters and labels under their canonical names, with whitespace stripped.

    ``name=shop{region=eu}`` sets the service and labels, but separate parameters take precedence. Returns a rejection
    for conflicting values, and for anything that looks like a credential.
    """
    parameters: dict[str, str] = {}
    app_text = ""
    for written, value in pairs:
        name = written.strip()
        if _is_credential(name, value):
            message = (
                f"{name} would be stored as a label that all users can read. Send credentials in the "
                "Authorization header."
            )
            return Rejection(Reason.BAD_REQUEST, message)
        if name == _APP_NAME:
            app_text = value
        if name in _IGNORED or name == _APP_NAME:
            continue
        canonical = _SPELLINGS.get(name, name)
        if parameters.setdefault(canonical, value.strip()) != value.strip():
            reason = Reason.BAD_REQUEST if canonical in _PARAMETERS else Reason.DUPLICATE_LABEL_NAMES
            return Rejection(reason, f"{canonical} is given twice, as {parameters[canonical]!r} and {value.strip()!r}.")
    if not app_text.strip():
        return parameters
    app = parse_app_name(app_text)
    if isinstance(app, Rejection):
        return app
    return {LABEL_SERVICE_NAME: app.app, **app.labels, **parameters}


def _is_credential(name: str, value: str) -> bool:
    return TOKEN.search(value) is not None or "".join(filter(str.isalnum, name)).lower() in _CREDENTIALS


def labels_beside_pprof(pairs: Iterable[tuple[str, str]]) -> dict[str, str] | Rejection:
    """Return the labels that were sent with a pprof profile.

    The time, sample rate and units are dropped, because a pprof profile contains them.
    """
    labels = normalize_parameters((name, value) for name, value in pairs if name.strip() != _FROM)
    if not isinstance(labels, Rejection):
        labels.pop(_SAMPLE_RATE, None)
        labels.pop(_UNITS, None)
    return labels


def service_name_in(pairs: Iterable[tuple[str, str]]) -> str:
    """Return the service that the parameters name, or "" if they name none or are invalid."""
    parameters = normalize_parameters(pairs)
    return "" if isinstance(parameters, Rejection) else parameters.get(LABEL_SERVICE_NAME, "")
