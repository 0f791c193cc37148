"""Fuzz targets for other file formats: every converted profile must also pass push validation."""

import json

from ingest.api.http.form import read_form
from ingest.profiles.formats.app_name import AppName
from ingest.profiles.formats.convert import convert_body
from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.detect import FileFormat
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.import_file import import_file
from ingest.profiles.formats.parameters import BodyFormat, IngestParameters
from ingest.profiles.prepare import PreparedProfile, prepare_profile
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.uploads import read_upload
from tests.fuzz.target import Run, Target
from tests.support.formats.importing import RECORDINGS
from tests.support.profiles.pprof_model import ANY_TIME, NOW_NS, SERIES, Profile, Sample

_PARAMETERS = IngestParameters(AppName("app", {}), NOW_NS, NOW_NS, 0, "rbspy")
_SPEEDSCOPE = {
    "$schema": "https://www.speedscope.app/file-format-schema.json",
    "shared": {"frames": [{"name": "a", "file": "a.py", "line": 1}, {"name": "b"}]},
    "profiles": [
        {"type": "sampled", "unit": "seconds", "name": "x", "samples": [[0, 1], [0]], "weights": [1, 0.5]},
        {
            "type": "evented",
            "unit": "none",
            "endValue": 9,
            "events": [{"type": kind, "frame": 1, "at": at} for kind, at in (("O", 0), ("C", 5))],
        },
    ],
}
_GECKO = {
    "meta": {"interval": 1.5},
    "threads": [
        {
            "name": "Thread-1",
            "samples": {"stack": [1, None, 0]},
            "stackTable": {"frame": [0, 1], "prefix": [None, 0]},
            "frameTable": {"func": [0, 1], "line": [3, None]},
            "funcTable": {"name": [1, 2], "fileName": [0, None]},
        }
    ],
    "shared": {"stringArray": ["a.py", "main", "<GC>"]},
}
_CALL = {"functionName": "f", "url": "a.js", "lineNumber": 3}
_HEAP = {"head": {"callFrame": _CALL, "selfSize": 0, "children": [{"callFrame": _CALL, "selfSize": 5}]}}
_CHUNK = {"nodes": [{"id": 1, "callFrame": _CALL}, {"id": 2, "parent": 1, "callFrame": _CALL}], "samples": [1, 2, 2]}
_TRACE = [{"name": "ProfileChunk", "ph": "P", "args": {"data": {"cpuProfile": _CHUNK, "timeDeltas": [1, 2, 3]}}}]
_PERF = b"shop 4711 [002] 81.25: 250000 cycles:u: \n\t1f main+0x21 (/srv/shop)\n\t2f [unknown] (/lib/libc.so.6)\n"
#: Recordings that are not seeds: one in a recognized but unsupported format, and those that are not profile files.
_REJECTED = (
    "memray.stats.json",
    "opentelemetry-metrics.pb",
    "prometheus.snappy",
    "varying_load.parquet",
    "upgrades.msgpack.xz",
)
_FLAMEBEARER = (
    b'{"version":1,"flamebearer":{"names":["total","a","b"],"levels":[[0,3,0,0],[0,3,1,1],[1,2,2,2]],"numTicks":3},'
    b'"metadata":{"format":"single","units":"samples","name":"cpu"}}'
)
#: Rejections that are allowed for a converted profile, which can be larger than its source file.
_BOUNDS = (Reason.PROFILE_SIZE_LIMIT, Reason.SAMPLES_LIMIT)


def holds(converted: list[ConvertedProfile]) -> bool:
    """Assert that push validation accepts every profile, or rejects it only for its size. Returns True."""
    for one in converted:
        prepared = prepare_profile(one.pprof, "alice", SERIES, ANY_TIME, NOW_NS)
        assert isinstance(prepared, PreparedProfile) or prepared.reason in _BOUNDS, prepared
    return True


def _body(body_format: BodyFormat) -> Run:
    def run(data: bytes) -> bool:
        result = convert_body(body_format, {"": data}, _PARAMETERS, ANY_TIME)
        return not isinstance(result, Rejection) and holds(result)

    return run


def _pprof(data: bytes) -> bool:
    """Repairs must not change whether the profile is valid."""
    result = convert_body(BodyFormat.PPROF, {"": data}, _PARAMETERS, ANY_TIME)
    if isinstance(result, Rejection):
        return False
    (one,) = result
    return isinstance(prepare_profile(one.pprof, "alice", SERIES, ANY_TIME, NOW_NS), PreparedProfile)


def _file(data: bytes) -> bool:
    result = import_file(data, ImportHints(now_ns=NOW_NS), ANY_TIME)
    if isinstance(result, Rejection):
        return False
    return result.format is FileFormat.PPROF or holds(result.profiles)


def _form(data: bytes) -> bool:
    return not isinstance(read_form(data, "multipart/form-data; boundary=x"), Rejection)


def _upload(data: bytes) -> bool:
    return not isinstance(read_upload(data, ANY_TIME, NOW_NS), Rejection)


def _recordings() -> list[bytes]:
    return [path.read_bytes() for path in sorted(RECORDINGS.glob("*.*")) if path.name not in _REJECTED]


def format_targets() -> dict[str, Target]:
    """Return a target for each format."""
    tree = b"\x00\x00\x02\x01a\x05\x01\x01b\x01\x00\x02c;\x80\x01\x00"
    part = b'--x\r\nContent-Disposition: form-data; name="profile"; filename="p"\r\n\r\nabc\r\n'
    profile = Profile([Sample((("main", "a.rb", 1), ("", "b.rb", 2)), (7,))], time_ns=5).encode()
    return {
        "groups": Target([b"a;b 3\nc 4\n"], _body(BodyFormat.GROUPS)),
        "lines": Target([b"a;b\na;b\nc\n"], _body(BodyFormat.LINES)),
        "tree": Target([tree], _body(BodyFormat.TREE)),
        "trie": Target([tree], _body(BodyFormat.TRIE)),
        "speedscope": Target([json.dumps(_SPEEDSCOPE).encode()], _body(BodyFormat.SPEEDSCOPE)),
        "old pprof": Target([profile], _pprof),
        "file": Target([_PERF, *(json.dumps(one).encode() for one in (_GECKO, _HEAP, _TRACE)), *_recordings()], _file),
        "flamebearer": Target([_FLAMEBEARER], _upload),
        "upload": Target([b"a;b 3\nc 4\n", profile, json.dumps(_SPEEDSCOPE).encode(), _FLAMEBEARER], _upload),
        "form": Target([part + part + b"--x--\r\n"], _form),
    }
