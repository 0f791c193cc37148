"""Auxiliary services that Pyroscope's UI calls: version, feature flags and UI settings."""

from typing import Any

from ingest.api.access.tenancy import Scope
from ingest.api.proto import capabilities_pb2, settings_pb2, version_pb2
from ingest.api.rpc.codec import MessageBody
from ingest.api.rpc.errors import ConnectError, invalid
from ingest.api.rpc.method import Rpc, RpcCall, RpcResponse
from ingest.clock import unix_ms
from ingest.profiles.reasons import ConnectCode
from ingest.saved_items import MAX_SETTING_NAME_CHARS, MAX_SETTING_VALUE_CHARS, MAX_SETTINGS, SaveResult, Setting
from ingest.wiring import pages

#: Version of the read API, in Pyroscope's numbering.
_QUERIER_API = 1

#: Feature flags that Pyroscope's UI checks: name, whether it is enabled here, and description.
_FLAGS = (
    ("v2StorageLayer", False, "This server has no v2 storage layer."),
    ("pyroscopeRuler", False, "Recording rules are not supported."),
    ("pyroscopeRulerFunctions", False, "Recording rules are not supported."),
    ("utf8LabelNames", True, "Label names may contain any UTF-8 characters."),
)

#: Methods of the protocol that this server does not implement.
UNIMPLEMENTED = tuple(
    f"{service}/{method}"
    for service, methods in (
        ("vcs.v1.VCSService", ("GithubApp", "GithubLogin", "GithubRefresh", "GetFile", "GetCommit", "GetCommits")),
    )
    for method in methods
)


def version(_call: RpcCall, _request: version_pb2.VersionRequest) -> RpcResponse:
    """Return the version of the read API."""
    return RpcResponse(MessageBody(version_pb2.VersionResponse(QuerierAPI=_QUERIER_API)))


def feature_flags(_call: RpcCall, _request: capabilities_pb2.GetFeatureFlagsRequest) -> RpcResponse:
    """Return the feature flags."""
    response = capabilities_pb2.GetFeatureFlagsResponse()
    for name, enabled, description in _FLAGS:
        response.feature_flags.add(name=name, enabled=enabled, description=description)
    return RpcResponse(MessageBody(response))


def get_settings(call: RpcCall, _request: settings_pb2.GetSettingsRequest) -> RpcResponse:
    """List the tenant's UI settings."""
    response = settings_pb2.GetSettingsResponse()
    for setting in pages.get_page_settings().all(call.tenant):
        response.settings.add(name=setting.name, value=setting.value, modifiedAt=setting.modified_at_ms)
    return RpcResponse(MessageBody(response))


def set_setting(call: RpcCall, request: settings_pb2.SetSettingsRequest) -> RpcResponse:
    """Store a setting. Its modification time defaults to now. Raises ``already_exists`` if a newer value is stored."""
    sent = request.setting
    if not request.HasField("setting") or not sent.name:
        raise invalid("The field `setting` is missing, or the setting has no name.")
    if len(sent.name) > MAX_SETTING_NAME_CHARS or len(sent.value) > MAX_SETTING_VALUE_CHARS:
        raise invalid(
            f"A setting's name may have at most {MAX_SETTING_NAME_CHARS} characters, and its value at most "
            f"{MAX_SETTING_VALUE_CHARS}."
        )
    if "\0" in sent.name + sent.value:
        raise invalid("Names and values must not contain the character NUL.")
    modified_at_ms = sent.modifiedAt if sent.modifiedAt > 0 else unix_ms()
    setting = Setting(sent.name, sent.value, modified_at_ms)
    stored = pages.get_page_settings().put(call.tenant, setting)
    if stored is SaveResult.OLDER:
        raise ConnectError(
            ConnectCode.ALREADY_EXISTS,
            f"The setting {sent.name[:80]} was changed more recently than the value in this request.",
        )
    if stored is SaveResult.FULL:
        raise invalid(f"There is already the maximum of {MAX_SETTINGS} settings.")
    response = settings_pb2.SetSettingsResponse()
    response.setting.name, response.setting.value = setting.name, setting.value
    response.setting.modifiedAt = setting.modified_at_ms
    return RpcResponse(MessageBody(response))


def delete_setting(call: RpcCall, request: settings_pb2.DeleteSettingsRequest) -> RpcResponse:
    if not request.name or "\0" in request.name:
        raise invalid("name is missing or invalid. Set it to the name of a setting.")
    pages.get_page_settings().remove(call.tenant, request.name)
    return RpcResponse(MessageBody(settings_pb2.DeleteSettingsResponse()))


RPCS: tuple[Rpc[Any], ...] = (
    Rpc("version.v1.Version/Version", version_pb2.VersionRequest, version, needs_tenant=False),
    Rpc("capabilities.v1.FeatureFlagsService/GetFeatureFlags", capabilities_pb2.GetFeatureFlagsRequest, feature_flags),
    Rpc("settings.v1.SettingsService/Get", settings_pb2.GetSettingsRequest, get_settings),
    Rpc("settings.v1.SettingsService/Set", settings_pb2.SetSettingsRequest, set_setting, scope=Scope.ADMIN),
    Rpc("settings.v1.SettingsService/Delete", settings_pb2.DeleteSettingsRequest, delete_setting, scope=Scope.ADMIN),
)
