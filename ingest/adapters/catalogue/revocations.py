"""Records revoked access in the bucket, so that an older copy of the database does not grant it again.

A grant is one scope of a token, one scope of a user in a tenant, or one flag of a user. A grant that the bucket lists
and the database no longer has was revoked, by whatever code. The bucket gets no secrets and no user names.

A password is identified by a digest of its stored hash. That cannot confirm a guess, because the salt is missing.

Revocations are derived by comparing the database with a list of grants in the bucket, so they are also recorded when a
shell makes them.
"""

import hashlib
import secrets
from typing import Any, Final

import msgspec
import structlog
from django.contrib.auth import get_user_model
from django.db import DatabaseError, transaction

from ingest.access.types import SCOPES_OF_ROLE, AccessAction, Role, Scope
from ingest.adapters.catalogue.identity_records import read_pairing, record_change, upload_bucket
from ingest.adapters.db.orm_audit import record_access
from ingest.adapters.tenants import membership_records, token_records
from ingest.models import ApiToken, Membership
from ingest.operations.identity import GRANTS_KEY, Pairing
from ingest.operations.types import Actor
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import BucketError, ObjectNotFoundError, StorageError

log = structlog.get_logger(__name__)

_RECOVERY: Final = Actor("recovery", "bucket")
_USER_FLAGS: Final = ("is_active", "is_staff", "is_superuser")


class Grants(msgspec.Struct, frozen=True):
    granted: frozenset[str] = frozenset()
    revoked: frozenset[str] = frozenset()
    # Not among the grants, because a worker of an earlier release would take those that it does not know for revoked.
    passwords: frozenset[str] = frozenset()
    replaced_passwords: frozenset[str] = frozenset()


_DECODER: Final = msgspec.json.Decoder(Grants)  # at import time: building a decoder is not thread-safe


def write_revocations(bucket: Bucket, pairing: Pairing) -> None:
    """Update the bucket's record, if this is the bucket's current database.

    Raises BucketError and django.db.DatabaseError.
    """
    if not pairing.may_advance:
        return
    recorded = _read_grants(bucket)  # first, so that a concurrent new grant is not mistaken for a revoked one
    current = current_grants()
    revoked = (recorded.granted | recorded.revoked | current.revoked) - current.granted
    replaced = (recorded.passwords | recorded.replaced_passwords) - current.passwords
    grants = Grants(current.granted, revoked, current.passwords, replaced)
    if grants != recorded:
        record_change(bucket)  # so that an older copy of the database is recovered at startup
    _replace(bucket, recorded, grants)


def write_revocations_on_commit() -> None:
    """Update the bucket's record after the current transaction. If that fails, a worker retries later."""

    def write() -> None:
        bucket = upload_bucket()
        try:
            write_revocations(bucket, read_pairing(bucket))
        except (StorageError, DatabaseError) as error:
            log.warning("revocation_not_in_bucket", error=str(error))

    transaction.on_commit(write)


def recover_revocations(bucket: Bucket) -> None:
    """Remove the revoked grants from a restored database, and record each change in the audit log.

    Raises BucketError and django.db.DatabaseError.
    """
    recorded = _read_grants(bucket)
    if revived := recorded.revoked & current_grants().granted:
        with transaction.atomic():
            _restrict_tokens(revived)
            _restrict_memberships(revived)
            _restrict_users(revived)
        log.warning("access_revoked_again", grants=len(revived), hint="The audit log lists the tokens and users.")
    _disable_passwords(recorded.replaced_passwords)
    try:
        # Grants that are newer than this database were not revoked: a later backup may still be restored.
        current = current_grants()
        _replace(
            bucket, recorded, Grants(current.granted, recorded.revoked, current.passwords, recorded.replaced_passwords)
        )
    except BucketError as error:
        log.warning("bucket_metadata_not_written", error=str(error))


def _restrict_tokens(revoked: frozenset[str]) -> None:
    for token in ApiToken.objects.filter(revoked_at=None):
        scopes = token_records.scopes_of(token)
        left = {scope for scope in scopes if _token_grant(token, scope) not in revoked}
        if not left:
            token_records.revoke_token(token, _RECOVERY)
        elif left != scopes:
            token_records.set_scopes(token, left)
            token_records.save_changed_token(token, _RECOVERY)


def _restrict_memberships(revoked: frozenset[str]) -> None:
    for membership in Membership.objects.select_related("user"):
        grants = _membership_grants(membership)
        if revoked.isdisjoint(grants):
            continue
        left = {scope for grant, scope in grants.items() if grant not in revoked}
        role = next((role for role, scopes in SCOPES_OF_ROLE.items() if scopes == left), None)
        if role is None:
            membership_records.delete_membership(membership, _RECOVERY)
        else:
            membership.role = role.value
            membership_records.save_membership(membership, _RECOVERY)


def _restrict_users(revoked: frozenset[str]) -> None:
    """Clear the revoked flags. A user who was deleted becomes inactive."""
    users = get_user_model().objects
    for user in users.all():
        if flags := [flag for flag in _USER_FLAGS if _user_grant(user, flag) in revoked]:
            users.filter(pk=user.pk).update(**dict.fromkeys(flags, False))
            record_access(_RECOVERY, AccessAction.CHANGE_USER, "", f"{user}: cleared {', '.join(flags)}")


def _disable_passwords(replaced: frozenset[str]) -> None:
    """Replace outdated passwords with random ones. Single sign-on could claim an account that has none."""
    for user in get_user_model().objects.all():
        if _password_id(user) in replaced:
            user.set_password(secrets.token_urlsafe())
            user.save(update_fields=["password"])
            record_access(_RECOVERY, AccessAction.CHANGE_USER, "", f"{user}: disabled a password that was replaced")
            log.warning("password_disabled", user=str(user), hint="Set a new one with `phlareweb changepassword`.")


def current_grants() -> Grants:
    granted: set[str] = set()
    revoked: set[str] = set()
    for token in ApiToken.objects.all():
        if token.revoked_at is None:
            granted.update(_token_grant(token, scope) for scope in token_records.scopes_of(token))
        else:
            revoked.update(_token_grant(token, scope) for scope in Scope)
    for membership in Membership.objects.select_related("user"):
        granted.update(_membership_grants(membership))
    users = list(get_user_model().objects.all())
    for user in users:
        granted.update(_user_grant(user, flag) for flag in _USER_FLAGS if getattr(user, flag))
    return Grants(frozenset(granted), frozenset(revoked), frozenset(filter(None, map(_password_id, users))))


def _password_id(user: Any) -> str:
    """Return an empty string for a user without a password."""
    has_password = user.password and user.has_usable_password()
    return hashlib.sha256(user.password.encode()).hexdigest()[:32] if has_password else ""


def _token_grant(token: ApiToken, scope: Scope) -> str:
    return f"token/{token.prefix}/{scope}"


def _membership_grants(membership: Membership) -> dict[str, Scope]:
    scopes = SCOPES_OF_ROLE[Role(membership.role)] if membership.role in set(Role) else ()
    return {_user_grant(membership.user, f"{membership.tenant}/{scope}"): scope for scope in scopes}


def _user_grant(user: Any, right: str) -> str:
    """Name a user's grant. The id alone is ambiguous, because a restored database assigns later ids again."""
    return f"user/{user.pk}@{user.date_joined.timestamp():.6f}/{right}"


def _read_grants(bucket: Bucket) -> Grants:
    try:
        return _DECODER.decode(bucket.get(GRANTS_KEY))
    except ObjectNotFoundError:
        return Grants()
    except msgspec.DecodeError, UnicodeDecodeError:
        log.error("revocations_unreadable", key=GRANTS_KEY, advice="after a restore, check the tokens and users")
        return Grants()


def _replace(bucket: Bucket, recorded: Grants, grants: Grants) -> None:
    if grants != recorded:
        bucket.put(GRANTS_KEY, msgspec.json.encode(grants, order="deterministic"))
