"""Builds the steps of a transcript."""

import json
import shlex
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlencode

from tests.integration.contracts.transcript import Step

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"


def request(path: str, query: Mapping[str, Any] = {}, body: bytes | None = None, **options: Any) -> Step:
    name = " ".join([path, *(f"{name}={value}" for name, value in query.items())])
    return Step(name=name, path=f"{path}?{urlencode(query)}", body=body, **options)


def rpc(path: str, document: Mapping[str, Any], **options: Any) -> Step:
    text = json.dumps(document)
    return Step(name=f"{path} {text}", path=path, body=text.encode(), content_type="application/json", **options)


def querier(method: str, document: Mapping[str, Any], **options: Any) -> Step:
    return rpc(f"/querier.v1.QuerierService/{method}", document, **options)


def command(line: str, **options: Any) -> Step:
    return Step(name=line, command=tuple(shlex.split(line)), **options)
