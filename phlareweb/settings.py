"""Settings for all processes, read once from ``PHLARE_*`` variables. docs/reference/settings.md lists them.

This module must import quickly, because the supervisor, the scheduler and every command load it. A test checks that it
does not import numpy, numba or pyarrow. Invalid values never raise; see :mod:`phlareweb.server.config.env`.
"""

import os
import re
from dataclasses import replace
from typing import Any

from ingest.config import IngestConfig
from ingest.operations.duties import scheduled_tasks
from ingest.profiles.tenant_limits.limit_rules import contradictions, retention_contradiction
from phlareweb.agent.config import agent_config
from phlareweb.host.data_dir import default_data_dir, redis_socket
from phlareweb.host.home import HOME
from phlareweb.server.config import admin_theme, service_urls
from phlareweb.server.config.access_settings import own_host_names, own_origins
from phlareweb.server.config.azure_settings import azure_problems
from phlareweb.server.config.credentials import credentials
from phlareweb.server.config.env import Environment, Problem, ProblemId
from phlareweb.server.config.logs import FORMATS, LEVELS, configure_structlog, logging_config
from phlareweb.server.config.queue_redis import queue_redis
from phlareweb.server.config.sso_settings import sso_config
from phlareweb.server.config.tenant_limits import limits_from_environment
from phlareweb.server.config.web_server import web_server
from ring.config import RingConfig

BASE_DIR = HOME
VERSION = re.findall(r"^## (\d[\w.]*)", (BASE_DIR / "CHANGELOG.md").read_text(encoding="utf-8"), re.MULTILINE)[0]

#: Exposed for the system checks and the documentation test.
PHLARE_ENVIRONMENT = env = Environment(os.environ)

# ------------------------------------------------------------------------------------------------------- the process

DATA_DIR = env.env_path("PHLARE_DATA_DIR", default_data_dir(), "data/ in a checkout")
#: The role of this process. ``up`` sets it; it must be set explicitly for processes that are started by hand.
ROLE = env.env_choice("PHLARE_ROLE", "", ("", "web", "ingester", "worker", "beat"))
INSTANCE_ID = env.env_text("PHLARE_INSTANCE_ID")
ZONE = env.env_text("PHLARE_ZONE")
REDIS_URL = env.env_text("PHLARE_REDIS_URL", unit="URL")
#: Whether Redis is the embedded server that ``up`` starts.
REDIS_IS_EMBEDDED = not REDIS_URL
if REDIS_IS_EMBEDDED:
    REDIS_URL = f"unix://{redis_socket(DATA_DIR)}"
elif (redis_problem := service_urls.redis(REDIS_URL, "PHLARE_REDIS_URL")) is not None:
    env.problems.append(redis_problem)

#: Socket options that let every Redis connection detect a dead peer.
REDIS_SOCKET_OPTIONS = service_urls.redis_socket_options(REDIS_URL)
REDIS_MAX_MEMORY_BYTES = env.env_bytes("PHLARE_REDIS_MAX_MEMORY_BYTES", 512 << 20, minimum=16 << 20)
#: The additional Redis servers for push queues, by name, and the name of the server for this process's queue.
QUEUE_REDIS_URLS, QUEUE_REDIS = queue_redis(env, REDIS_URL, ZONE)
QUEUE_REDIS_SOCKET_OPTIONS = {name: service_urls.redis_socket_options(url) for name, url in QUEUE_REDIS_URLS.items()}

WEB_SERVER = web_server(env)
#: The gRPC port of the web processes; 0 disables gRPC.
GRPC_PORT = env.env_int("PHLARE_GRPC_PORT", 4317, unit="port", maximum=65535)
GRPC_BIND = env.env_text("PHLARE_GRPC_BIND", "127.0.0.1", unit="address")
#: The port on which an ingester, worker or beat serves /metrics, /ready and /healthz; 0 disables it.
METRICS_PORT = env.env_int("PHLARE_METRICS_PORT", 0, unit="port", maximum=65535)
METRICS_BIND = env.env_text("PHLARE_METRICS_BIND", "127.0.0.1", unit="address")
LOG_FORMAT = env.env_choice("PHLARE_LOG_FORMAT", "console", FORMATS)
LOG_LEVEL = env.env_choice("PHLARE_LOG_LEVEL", "info", LEVELS)
LOGGING = logging_config(LOG_FORMAT, LOG_LEVEL)
configure_structlog(LOG_LEVEL)

#: Validate the self-profiling variables. The phlareweb.agent app reads them again when it starts.
agent_config(env, "phlareweb")
# Declare the variables of the `phlare` CLI, which are often set in the same shell.
env.env_text("PHLARE_URL", unit="URL")
env.env_text("PHLARE_TOKEN", unit="secret")
env.env_text("PHLARE_TENANT")

# ---------------------------------------------------------------------------------------------------------- the ring

RING = RingConfig(
    name=env.env_text("PHLARE_RING_NAME", "ingesters"),
    replication_factor=env.env_int("PHLARE_REPLICATION_FACTOR", 3, unit="replicas"),
    zone_awareness_enabled=env.env_bool("PHLARE_RING_ZONE_AWARENESS_ENABLED", True),
    heartbeat_period_seconds=env.env_duration("PHLARE_RING_HEARTBEAT_PERIOD_SECONDS", 5),
    heartbeat_timeout_seconds=env.env_duration("PHLARE_RING_HEARTBEAT_TIMEOUT_SECONDS", 60),
    tokens_per_instance=env.env_int("PHLARE_RING_TOKENS_PER_INSTANCE", 128, unit="tokens"),
    token_strategy=env.env_choice("PHLARE_RING_TOKEN_STRATEGY", "random", ("random", "spread-minimizing")),
    spread_zones=tuple(env.env_list("PHLARE_RING_SPREAD_ZONES")),
    observe_period_seconds=env.env_duration("PHLARE_RING_OBSERVE_PERIOD_SECONDS", 0),
    join_after_seconds=env.env_duration("PHLARE_RING_JOIN_AFTER_SECONDS", 0),
    can_join_timeout_seconds=env.env_duration("PHLARE_RING_CAN_JOIN_TIMEOUT_SECONDS", 300),
    final_sleep_seconds=env.env_duration("PHLARE_RING_FINAL_SLEEP_SECONDS", 0),
    unregister_on_shutdown=env.env_bool("PHLARE_RING_UNREGISTER_ON_SHUTDOWN", True),
    clear_tokens_on_shutdown=env.env_bool("PHLARE_RING_CLEAR_TOKENS_ON_SHUTDOWN", False),
    tokens_file_dir=str(DATA_DIR / "ring"),
    min_ready_seconds=env.env_duration("PHLARE_RING_MIN_READY_SECONDS", 0),
    readiness_checks_ring=env.env_bool("PHLARE_RING_READINESS_CHECKS_RING", False),
    auto_forget_seconds=env.env_duration("PHLARE_RING_AUTO_FORGET_SECONDS", 0),
)
if RING.token_strategy == "spread-minimizing":
    RING = replace(RING, tokens_file_dir="")  # these tokens are computed, not stored
env.problems.extend(Problem(ProblemId.CONFLICT, "PHLARE_RING_*", message) for message in RING.validate())

# ------------------------------------------------------------------------------------------------------ the database

LIMITS = limits_from_environment(env)
_ingest = IngestConfig(data_dir=DATA_DIR)  # provides the defaults for the variables below
_is_multitenant = env.env_bool("PHLARE_MULTITENANCY_ENABLED", _ingest.multitenancy_enabled)
INGEST = IngestConfig(
    data_dir=DATA_DIR,
    instance_id=INSTANCE_ID,
    zone=ZONE,
    multitenancy_enabled=_is_multitenant,
    push_deadline_seconds=env.env_duration("PHLARE_PUSH_DEADLINE_SECONDS", _ingest.push_deadline_seconds, minimum=0.1),
    payload_keep_seconds=round(
        env.env_duration("PHLARE_PAYLOAD_KEEP_SECONDS", _ingest.payload_keep_seconds, minimum=10)
    ),
    max_queue_messages=env.env_int("PHLARE_MAX_QUEUE_MESSAGES", _ingest.max_queue_messages, unit="messages", minimum=1),
    max_outstanding_bytes=env.env_bytes("PHLARE_MAX_OUTSTANDING_BYTES", _ingest.max_outstanding_bytes, minimum=1 << 20),
    head_max_bytes=env.env_bytes("PHLARE_HEAD_MAX_BYTES", _ingest.head_max_bytes, minimum=1 << 20),
    head_max_age_seconds=env.env_duration("PHLARE_HEAD_MAX_AGE_SECONDS", _ingest.head_max_age_seconds, minimum=1),
    heads_max_bytes=env.env_bytes("PHLARE_HEADS_MAX_BYTES", _ingest.heads_max_bytes, minimum=1 << 20),
    wal_segment_bytes=env.env_bytes("PHLARE_WAL_SEGMENT_BYTES", _ingest.wal_segment_bytes, minimum=1 << 16),
    wal_checkpoint_bytes=env.env_bytes("PHLARE_WAL_CHECKPOINT_BYTES", _ingest.wal_checkpoint_bytes, minimum=1 << 16),
    min_free_disk_bytes=env.env_bytes("PHLARE_MIN_FREE_DISK_BYTES", _ingest.min_free_disk_bytes),
    upload_interval_seconds=env.env_duration(
        "PHLARE_UPLOAD_INTERVAL_SECONDS", _ingest.upload_interval_seconds, minimum=0.1
    ),
    upload_retry_max_seconds=env.env_duration(
        "PHLARE_UPLOAD_RETRY_MAX_SECONDS", _ingest.upload_retry_max_seconds, minimum=1
    ),
    local_retention_seconds=env.env_duration("PHLARE_LOCAL_RETENTION_SECONDS", _ingest.local_retention_seconds),
    flush_on_shutdown=env.env_bool("PHLARE_FLUSH_ON_SHUTDOWN", _ingest.flush_on_shutdown),
    leave_timeout_seconds=env.env_duration("PHLARE_LEAVE_TIMEOUT_SECONDS", _ingest.leave_timeout_seconds, minimum=1),
    pyroscope_sums=env.env_bool("PHLARE_PYROSCOPE_SUMS", _ingest.pyroscope_sums),
    query_deadline_seconds=env.env_duration(
        "PHLARE_QUERY_DEADLINE_SECONDS", _ingest.query_deadline_seconds, minimum=0.1
    ),
    query_threads=env.env_int("PHLARE_QUERY_THREADS", _ingest.query_threads, unit="threads", minimum=1, maximum=512),
    query_queue_length=env.env_int("PHLARE_QUERY_QUEUE_LENGTH", _ingest.query_queue_length, unit="queries", minimum=1),
    query_memory_bytes=env.env_bytes("PHLARE_QUERY_MEMORY_BYTES", _ingest.query_memory_bytes, minimum=1 << 20),
    request_memory_bytes=env.env_bytes("PHLARE_REQUEST_MEMORY_BYTES", _ingest.request_memory_bytes, minimum=64 << 20),
    push_cpu_seconds=env.env_duration("PHLARE_PUSH_CPU_SECONDS", _ingest.push_cpu_seconds, minimum=1),
    query_cpu_seconds=env.env_duration("PHLARE_QUERY_CPU_SECONDS", _ingest.query_cpu_seconds, minimum=1),
    slow_query_seconds=env.env_duration("PHLARE_SLOW_QUERY_SECONDS", _ingest.slow_query_seconds),
    query_max_blocks=env.env_int("PHLARE_QUERY_MAX_BLOCKS", _ingest.query_max_blocks, unit="blocks", minimum=1),
    core_hour_price=env.env_price("PHLARE_CORE_HOUR_PRICE"),
    currency=env.env_text("PHLARE_CURRENCY"),
    query_hedge_seconds=env.env_duration("PHLARE_QUERY_HEDGE_SECONDS", _ingest.query_hedge_seconds),
    shard_lookback_seconds=env.env_duration("PHLARE_SHARD_LOOKBACK_SECONDS", _ingest.shard_lookback_seconds),
    release_webhook=service_urls.receiver(env, "PHLARE_RELEASE_WEBHOOK", gets_alerts=False),
    weekly_report=env.env_bool("PHLARE_WEEKLY_REPORT", _ingest.weekly_report),
    notify_incidents=env.env_bool("PHLARE_NOTIFY_INCIDENTS", _ingest.notify_incidents),
    added_receivers_enabled=env.env_bool("PHLARE_ADDED_RECEIVERS_ENABLED", _ingest.added_receivers_enabled),
    receiver_forbidden_networks=service_urls.blocklist(env, "PHLARE_RECEIVER_FORBIDDEN_NETWORKS", _is_multitenant),
    alert_webhook=service_urls.receiver(env, "PHLARE_ALERT_WEBHOOK", gets_alerts=True),
    heartbeat_url=service_urls.server(env, "PHLARE_HEARTBEAT_URL", is_secret=True),
    alertmanager_urls=service_urls.servers(env, "PHLARE_ALERTMANAGER_URL"),
    alertmanager_program=env.env_text("PHLARE_ALERTMANAGER_PROGRAM"),
    own_metrics_tenant=env.env_text("PHLARE_OWN_METRICS_TENANT"),
    site_url=service_urls.site(env, "PHLARE_SITE_URL"),
    debuginfod_url=service_urls.server(env, "PHLARE_DEBUGINFOD_URL"),
    debuginfo_max_bytes=env.env_bytes("PHLARE_DEBUGINFO_MAX_BYTES", _ingest.debuginfo_max_bytes),
    retention_interval_seconds=env.env_duration(
        "PHLARE_RETENTION_INTERVAL_SECONDS", _ingest.retention_interval_seconds, minimum=1
    ),
    retention_delay_seconds=env.env_duration("PHLARE_RETENTION_DELAY_SECONDS", _ingest.retention_delay_seconds),
    compaction_enabled=env.env_bool("PHLARE_COMPACTION_ENABLED", _ingest.compaction_enabled),
    compaction_interval_seconds=env.env_duration(
        "PHLARE_COMPACTION_INTERVAL_SECONDS", _ingest.compaction_interval_seconds, minimum=1
    ),
    compaction_jobs=env.env_int("PHLARE_COMPACTION_JOBS", _ingest.compaction_jobs, unit="jobs", minimum=1),
    compaction_job_bytes=env.env_bytes("PHLARE_COMPACTION_JOB_BYTES", _ingest.compaction_job_bytes, minimum=1 << 20),
    compaction_memory_bytes=env.env_bytes(
        "PHLARE_COMPACTION_MEMORY_BYTES",
        _ingest.compaction_memory_bytes,
        minimum=_ingest.compaction_memory_bytes,
    ),
    compaction_grace_seconds=env.env_duration("PHLARE_COMPACTION_GRACE_SECONDS", _ingest.compaction_grace_seconds),
    rollup_labels=tuple(env.env_list("PHLARE_ROLLUP_LABELS", _ingest.rollup_labels)),
    inbox_rows=env.env_int("PHLARE_INBOX_ROWS", _ingest.inbox_rows, unit="rows", maximum=10_000),
    inbox_tenants=env.env_int("PHLARE_INBOX_TENANTS", _ingest.inbox_tenants, unit="tenants", minimum=1, maximum=10_000),
    inbox_keep_seconds=env.env_duration(
        "PHLARE_INBOX_KEEP_SECONDS", _ingest.inbox_keep_seconds, minimum=60, maximum=366 * 86_400
    ),
    tick_seconds=env.env_duration("PHLARE_TICK_SECONDS", _ingest.tick_seconds, minimum=0.1),
)

env.problems.extend(
    Problem(ProblemId.CONFLICT, "PHLARE_SHARD_LOOKBACK_SECONDS", message) for message in INGEST.validate()
)
env.problems.extend(
    Problem(ProblemId.CONFLICT, "PHLARE_RETENTION_DELAY_SECONDS", message) for message in INGEST.validate_retention()
)
env.problems.extend(Problem(ProblemId.CONFLICT, "PHLARE_LIMIT_*", message) for message in contradictions(LIMITS))
if (too_short := retention_contradiction(LIMITS, round(INGEST.held_seconds * 1e9))) is not None:
    env.problems.append(Problem(ProblemId.CONFLICT, "PHLARE_LIMIT_COMPACTOR_BLOCKS_RETENTION_PERIOD", too_short))
if 0 < LIMITS.ingestion_tenant_shard_size < RING.replication_factor:
    env.problems.append(
        Problem(
            ProblemId.CONFLICT,
            "PHLARE_LIMIT_INGESTION_TENANT_SHARD_SIZE",
            f"A shard of size {LIMITS.ingestion_tenant_shard_size} cannot hold {RING.replication_factor} replicas.",
            f"Use a shard size of at least {RING.replication_factor}, or 0 for all ingesters.",
        )
    )

# ----------------------------------------------------------------------------------------------------------- storage

_database = service_urls.database(
    env.env_text("PHLARE_DATABASE_URL", unit="URL"),
    DATA_DIR / "phlareweb.sqlite3",
    "PHLARE_DATABASE_URL",
    env.env_int("PHLARE_DATABASE_CONNECTIONS", 8, unit="connections", minimum=2, maximum=1000),
)
if isinstance(_database, Problem):
    env.problems.append(_database)
    _database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
_database["STATEMENT_TIMEOUTS"] = service_urls.statement_timeouts(ROLE, INGEST.query_deadline_seconds)
DATABASES = {"default": _database}

BUCKET_DIR = env.env_path("PHLARE_BUCKET_DIR", DATA_DIR / "bucket", "bucket/ in the data directory")
S3_BUCKET = env.env_text("PHLARE_S3_BUCKET")
_s3_options: dict[str, Any] = {
    "bucket_name": S3_BUCKET,
    "location": env.env_text("PHLARE_S3_PREFIX"),
    "endpoint_url": service_urls.server(env, "PHLARE_S3_ENDPOINT_URL") or None,
    "region_name": env.env_text("PHLARE_S3_REGION") or None,
    # Without keys, boto3 uses its default credential chain: environment, files, assumed role, instance role.
    "access_key": env.env_secret("PHLARE_S3_ACCESS_KEY_ID") or None,
    "secret_key": env.env_secret("PHLARE_S3_SECRET_ACCESS_KEY") or None,
    "security_token": env.env_secret("PHLARE_S3_SESSION_TOKEN") or None,
    "addressing_style": env.env_choice("PHLARE_S3_ADDRESSING_STYLE", "auto", ("auto", "path", "virtual")),
    "file_overwrite": True,
    "default_acl": None,
}
AZURE_CONTAINER = env.env_text("PHLARE_AZURE_CONTAINER")
_azure_options = {
    "azure_container": AZURE_CONTAINER,
    "location": env.env_text("PHLARE_AZURE_PREFIX"),
    "connection_string": env.env_secret("PHLARE_AZURE_CONNECTION_STRING"),
}
#: Whether the bucket is the folder BUCKET_DIR, and not in an object store.
BUCKET_IS_LOCAL = not (S3_BUCKET or AZURE_CONTAINER)
_blocks: dict[str, Any]
if S3_BUCKET:
    _blocks = {"BACKEND": "ingest.adapters.catalogue.s3_blocks.S3Blocks", "OPTIONS": _s3_options}
elif AZURE_CONTAINER:
    _blocks = {"BACKEND": "ingest.adapters.catalogue.azure_blocks.AzureBlocks", "OPTIONS": _azure_options}
else:
    _blocks = {
        "BACKEND": "django.core.files.storage.FileSystemStorage",
        "OPTIONS": {"location": BUCKET_DIR, "allow_overwrite": True},
    }
if AZURE_CONTAINER:
    env.problems.extend(azure_problems(_azure_options["connection_string"], S3_BUCKET))
#: Django's storages would otherwise make their files readable for all users, whatever the umask.
FILE_UPLOAD_PERMISSIONS = None
STORAGES: dict[str, dict[str, Any]] = {
    "default": {"BACKEND": "django.core.files.storage.FileSystemStorage", "OPTIONS": {"location": DATA_DIR / "files"}},
    "staticfiles": {"BACKEND": "phlareweb.server.web.static_files.StaticFilesStorage"},
    "blocks": _blocks,
}

# ------------------------------------------------------------------------------------------------------------ Celery

CELERY_BROKER_URL = REDIS_URL
CELERY_BROKER_TRANSPORT = "ingest.adapters.redis.redis_broker:Transport"
CELERY_BROKER_CONNECTION_RETRY_ON_STARTUP = True
#: Also reconnect if Redis responds with an error, as it does while a script keeps it busy.
CELERY_BROKER_CHANNEL_ERROR_RETRY = True
#: Retry forever. If a process gave up and exited during a Redis restart, it would just be started again.
CELERY_BROKER_CONNECTION_MAX_RETRIES = None
CELERY_BROKER_TRANSPORT_OPTIONS = {
    # With ack emulation, Kombu stores each delivered message in Redis for redelivery. None of our guarantees depends on
    # redelivery. Storing the messages also needs memory, so workers could not drain a full Redis and would crash on
    # every attempt.
    "ack_emulation": False,
    "global_keyprefix": RING.key_prefix,
    "socket_connect_timeout": 5,
    **REDIS_SOCKET_OPTIONS,
    "socket_timeout": 5,
    # A poll whose reply is this many seconds late gets a new connection, so a silent failure cannot stall a consumer.
    "health_check_interval": 4,
    # No task has a priority, and each level would add a key to every poll.
    "priority_steps": [0],
}
CELERY_TASK_SERIALIZER = "json"
#: Messages contain only names and numbers, never profile bytes or pickles.
CELERY_ACCEPT_CONTENT = ["json"]
CELERY_TASK_IGNORE_RESULT = True
CELERY_RESULT_BACKEND = None
CELERY_TASK_DEFAULT_QUEUE = "phlare.general"
if ROLE in ("ingester", "worker"):
    #: What a process consumes without the option -Q. An ingester's consumers add its read queue.
    _queues = [f"ingester.{INGEST.instance_id}"] if ROLE == "ingester" else ["phlare.general", "phlare.blocks"]
    CELERY_TASK_QUEUES = {name: {"exchange": name, "routing_key": name} for name in _queues}
CELERY_TASK_ACKS_LATE = False
#: No task is acknowledged late, so this only prevents a deprecation warning at each reconnect.
CELERY_WORKER_CANCEL_LONG_RUNNING_TASKS_ON_CONNECTION_LOSS = True
CELERY_WORKER_PREFETCH_MULTIPLIER = 1
CELERY_WORKER_HIJACK_ROOT_LOGGER = False
CELERY_WORKER_REDIRECT_STDOUTS = False
CELERY_WORKER_CONSUMER = "ingest.adapters.redis.worker_consumer:WorkerConsumer"
#: Only Celery's own tools need remote control and events: the ring tracks liveness, and ``/metrics`` has statistics.
CELERY_WORKER_ENABLE_REMOTE_CONTROL = env.env_bool("PHLARE_CELERY_MONITORING_ENABLED", False)
CELERY_WORKER_SEND_TASK_EVENTS = CELERY_WORKER_ENABLE_REMOTE_CONTROL
#: With Celery's default names, another application in the same Redis database would command our workers.
CELERY_CONTROL_EXCHANGE = "phlareweb"
CELERY_EVENT_EXCHANGE = CELERY_EVENT_QUEUE_PREFIX = "phlarewebev"
CELERY_TIMEZONE = "UTC"
#: The in-memory scheduler: intervals restart with the process, and there is no state file to go stale.
CELERY_BEAT_SCHEDULER = "ingest.adapters.cluster.beat_scheduler:MonotonicScheduler"
#: Tasks are given by name, because beat must not import them. Messages have no expiry time, since a worker's clock may
#: differ; instead, workers skip runs that waited in the queue (see ingest.operations.periodic).
CELERY_BEAT_SCHEDULE = {
    task.removeprefix("ingest."): {
        "task": task.value,
        "schedule": task.interval_seconds(INGEST),
        "options": {"queue": "phlare.general"},
    }
    for task in scheduled_tasks(INGEST)
}
if ROLE in ("ingester", "worker"):
    CELERY_IMPORTS = ("ingest.tasks", "ingest.bootsteps", "ingest.adapters.redis.remote_control")

# --------------------------------------------------------------------------------------------------------------- web

SECRET_KEY, ADMIN_TOKEN, ADMIN_TOKEN_IS_KEPT, METRICS_TOKEN = credentials(
    env, DATA_DIR, needs_admin_token=ROLE in ("", "web")
)
#: True if all clients need credentials, False if none does, and None if only the server's owner does not. A web process
#: may turn None into True when it starts; see phlareweb.server.web.access_start.
ACCESS_ENABLED = env.env_switch("PHLARE_ACCESS_ENABLED")
#: The web server's listen address. ``up`` binds to it.
BIND = env.env_text("PHLARE_BIND", "127.0.0.1")
AUTHENTICATION_BACKENDS = ["ingest.adapters.login_backend.BoundedModelBackend"]
SSO = sso_config(env, bool(ACCESS_ENABLED), INGEST.multitenancy_enabled)
SSO_BACKEND = "ingest.adapters.sso_backend.SsoBackend"
_sso_logout_url = env.env_text("PHLARE_SSO_LOGOUT_URL", "/oauth2/sign_out", unit="path")
if SSO.trusted_proxies:
    AUTHENTICATION_BACKENDS.append(SSO_BACKEND)
    # The proxy's session has to end too, or the next request would sign the user in again.
    LOGOUT_REDIRECT_URL = _sso_logout_url
LOGIN_URL, LOGIN_REDIRECT_URL = "login", "home"
#: The URL prefix of the site behind a shared proxy; empty if the site is at the root.
BASE_PATH = env.env_text("PHLARE_BASE_PATH", unit="path").rstrip("/")
if (path_problem := service_urls.base_path(BASE_PATH, "PHLARE_BASE_PATH")) is not None:
    env.problems.append(path_problem)
    BASE_PATH = ""
FORCE_SCRIPT_NAME = BASE_PATH or None
SESSION_COOKIE_PATH = CSRF_COOKIE_PATH = f"{BASE_PATH}/"
DEBUG = env.env_bool("PHLARE_DEBUG", False)
_allowed_hosts = env.env_list("PHLARE_ALLOWED_HOSTS")
#: By default, probes and clients with credentials may use any host name.
ALLOWED_HOSTS = _allowed_hosts or ["*"]
CSRF_TRUSTED_ORIGINS = env.env_list("PHLARE_CSRF_TRUSTED_ORIGINS")
#: The origins and host names that are not foreign; see ingest.api.access.gate.
OWN_ORIGINS = own_origins(INGEST.site_url, CSRF_TRUSTED_ORIGINS)
OWN_HOST_NAMES = own_host_names(OWN_ORIGINS, _allowed_hosts)
BEHIND_TLS_PROXY = env.env_bool("PHLARE_BEHIND_TLS_PROXY", False)
if BEHIND_TLS_PROXY:
    SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
    SESSION_COOKIE_SECURE = CSRF_COOKIE_SECURE = True

INSTALLED_APPS = [
    "phlareweb.server",
    "phlareweb.agent",
    "ring",
    "unfold.apps.BasicAppConfig",  # before the admin, whose templates it replaces
    "unfold.contrib.filters",
    "ingest.ui.admin.apps.OperatorsAdminConfig",
    "django.contrib.auth",
    "ingest",  # after auth, whose admin pages it replaces
    "django.contrib.contenttypes",
    "django.contrib.sessions",
    "django.contrib.messages",
    "whitenoise.runserver_nostatic",
    "django.contrib.staticfiles",
    "rest_framework",
    "drf_spectacular",
]
# Every query passes through all middleware, so the list is minimal. Pushes bypass it; see phlareweb.wsgi. There is no
# GZipMiddleware, because views compress their own responses depending on size and content.
MIDDLEWARE = [
    "django.middleware.security.SecurityMiddleware",  # first, so that static files get its headers
    "phlareweb.server.web.static_files.StaticFilesMiddleware",  # early, so that static files skip the rest
    "phlareweb.server.web.request_ids.RequestIdMiddleware",  # before everything that logs
    "ingest.ui.page_headers.PageHeadersMiddleware",
    "ingest.ui.time_zone.TimeZoneMiddleware",
    "django.contrib.sessions.middleware.SessionMiddleware",  # lazy: costs nothing until a view uses the session
    "django.middleware.common.CommonMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",  # after sessions; lazy as well
    "ingest.api.access.sso_middleware.SsoMiddleware",  # after auth; disables itself if single sign-on is off
    "ingest.api.access.middleware.AccessMiddleware",  # after auth
    "django.contrib.messages.middleware.MessageMiddleware",  # after sessions; the admin needs it
    "django.middleware.clickjacking.XFrameOptionsMiddleware",
]
UNFOLD = admin_theme.UNFOLD
ROOT_URLCONF = "phlareweb.server.urls"
WSGI_APPLICATION = "phlareweb.wsgi.application"
TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "DIRS": [BASE_DIR / "templates"],
        "APP_DIRS": True,
        "OPTIONS": {
            "context_processors": [
                "django.template.context_processors.request",
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
                "ingest.ui.shell.shell",
            ]
        },
    }
]
USE_TZ = True
TIME_ZONE = "UTC"
USE_I18N = False
#: Date and time formats for the admin.
FORMAT_MODULE_PATH = "phlareweb.server.formats"
STATIC_URL = f"{BASE_PATH}/static/"
STATICFILES_DIRS = [path for path in [BASE_DIR / "static"] if path.is_dir()]
#: Content-hashed copies of the static files. Without them, the originals are served.
#: See phlareweb.server.web.static_files.
STATIC_ROOT = DATA_DIR / "static"
STATIC_SHARING_ENABLED = env.env_bool("PHLARE_STATIC_SHARING_ENABLED", True)
WHITENOISE_USE_FINDERS = True
WHITENOISE_AUTOREFRESH = DEBUG

REST_FRAMEWORK = {
    "DEFAULT_SCHEMA_CLASS": "ingest.api.rest.schema.ApiSchema",
    "DEFAULT_RENDERER_CLASSES": ["rest_framework.renderers.JSONRenderer"],
}
SPECTACULAR_SETTINGS = {"TITLE": "phlareweb", "VERSION": VERSION, "SERVE_INCLUDE_SCHEMA": False}
