"""Small services that pages call besides the querier."""

import pytest

from ingest.api.connect.page_services import UNIMPLEMENTED
from tests.support.site.api_site import Site


def test_the_version_service_reports_the_read_api_version(site: Site) -> None:
    assert site.call("version.v1.Version/Version", {}).json() == {"QuerierAPI": "1"}


def test_the_version_service_needs_no_tenant(site: Site, settings) -> None:
    config = settings.INGEST
    fields = {name: getattr(config, name) for name in config.__dataclass_fields__}
    settings.INGEST = type(config)(**{**fields, "multitenancy_enabled": True})
    assert site.call("version.v1.Version/Version", {}).status_code == 200
    assert site.call("capabilities.v1.FeatureFlagsService/GetFeatureFlags", {}).status_code == 401


def test_feature_flags_list_the_available_features(site: Site) -> None:
    flags = site.call("capabilities.v1.FeatureFlagsService/GetFeatureFlags", {}).json()["featureFlags"]
    assert {one["name"]: one.get("enabled", False) for one in flags} == {
        "v2StorageLayer": False, "pyroscopeRuler": False, "pyroscopeRulerFunctions": False, "utf8LabelNames": True
    }  # fmt: skip


@pytest.mark.parametrize("path", UNIMPLEMENTED)
def test_unsupported_methods_are_unimplemented_and_not_unknown(site: Site, path: str) -> None:
    response = site.call(path, {})
    assert (response.status_code, response.json()["code"]) == (501, "unimplemented")


def test_recording_rules_have_no_route(site: Site) -> None:
    assert site.call("settings.v1.RecordingRulesService/ListRecordingRules", {}).status_code == 404
