"""Reads the signing key and the operator's tokens, and never uses a deployment template's placeholder."""

import secrets
from pathlib import Path
from typing import NamedTuple

from phlareweb.host.data_dir import DataDirUnusable, admin_token, secret_key
from phlareweb.server.config.env import Environment, Problem, ProblemId

#: The values that deploy/ has published, in any release.
PLACEHOLDERS = frozenset({"change-me", "change-me-too"})


class Credentials(NamedTuple):
    """The secrets of a process. An empty token authenticates no request."""

    secret_key: str
    admin_token: str
    is_admin_token_stored: bool  #: whether it comes from the data directory
    metrics_token: str


def credentials(env: Environment, data_dir: Path, *, needs_admin_token: bool) -> Credentials:
    """Return the secrets from the environment, or else from ``data_dir``. Problems are added to ``env.problems``."""
    key = env.env_secret("PHLARE_SECRET_KEY") or secret_key(data_dir)
    if isinstance(key, DataDirUnusable):
        env.problems.append(Problem(ProblemId.DATA_DIR_UNUSABLE, "PHLARE_DATA_DIR", key.message))
        key = ""
    configured_token = env.env_token("PHLARE_ADMIN_TOKEN")
    token = configured_token or (admin_token(data_dir) if needs_admin_token else "")
    # Stored secrets are checked too, because a restored backup has the values that the server used.
    return Credentials(
        _unless_placeholder(env, "PHLARE_SECRET_KEY", key, ProblemId.PLACEHOLDER_KEY) or secrets.token_urlsafe(),
        # If the data directory is not writable, the web process runs without an admin token.
        "" if isinstance(token, DataDirUnusable) else _unless_placeholder(env, "PHLARE_ADMIN_TOKEN", token),
        not configured_token,
        _unless_placeholder(env, "PHLARE_METRICS_TOKEN", env.env_token("PHLARE_METRICS_TOKEN")),
    )


def _unless_placeholder(
    env: Environment, variable: str, secret: str, problem: ProblemId = ProblemId.PLACEHOLDER_TOKEN
) -> str:
    """Return ``secret``, or "" for a placeholder. A server can run without a token, but not without a shared key."""
    if secret not in PLACEHOLDERS:
        return secret
    message = f"{variable} is a published placeholder from the deployment templates, so it is not accepted."
    hint = f"Set {variable} to the output of `openssl rand -hex 32`, with the same value in all processes."
    env.problems.append(Problem(problem, variable, message, hint))
    return ""
