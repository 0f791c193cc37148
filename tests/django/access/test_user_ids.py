"""No new user gets the id that a token retains of its deleted owner."""

from importlib import import_module

import pytest
from django.apps import apps
from django.contrib.auth.models import User
from django.db import connection

from ingest.models import ApiToken
from tests.support.site.admin_site import make_token

pytestmark = pytest.mark.django_db


@pytest.mark.parametrize("distance", [-1, 1, 5])
def test_the_migration_advances_a_sequence_that_was_reset_and_lowers_none(distance: int) -> None:
    last_id = [User.objects.create(username=name).pk for name in ("ada", "bob")][-1]
    ApiToken.objects.filter(pk=make_token("left behind").pk).update(owner_id=last_id + distance)

    import_module("ingest.migrations.0049_user_sequence").skip_ids_of_deleted_owners(apps, connection.schema_editor())

    assert User.objects.create(username="new").pk == last_id + max(distance, 0) + 1
