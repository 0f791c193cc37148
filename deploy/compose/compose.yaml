# A complete cluster on one machine, with the same roles and commands as on several hosts.
#   cp deploy/compose/.env.example deploy/compose/.env, and fill it in
#   docker compose -f deploy/compose/compose.yaml up -d --build --wait
# docs/how-to/deployment.md says how to sign in, and lists the settings that must be the same everywhere.
name: phlareweb

x-phlareweb: &phlareweb
  image: phlareweb
  # Built by the migrate service. An image with this name in a public registry is not ours.
  pull_policy: never
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment: &settings
    PHLARE_SECRET_KEY: ${SECRET_KEY:?}
    PHLARE_ADMIN_TOKEN: ${ADMIN_TOKEN:?}
    PHLARE_REDIS_URL: redis://:${REDIS_PASSWORD:?}@redis:6379/0
    PHLARE_DATABASE_URL: postgresql://phlare:${POSTGRES_PASSWORD:?}@postgres:5432/phlare
    # A folder, because the server syncs each object that it writes there. A single SeaweedFS node does not.
    PHLARE_BUCKET_DIR: /srv/bucket
    # If this is empty, a new installation requires credentials, and an existing open one asks you to choose.
    PHLARE_ACCESS_ENABLED: ${PHLARE_ACCESS_ENABLED:-}
    PHLARE_ALLOWED_HOSTS: ${PHLARE_ALLOWED_HOSTS:-}
    PHLARE_BEHIND_TLS_PROXY: ${PHLARE_BEHIND_TLS_PROXY:-}
    PHLARE_METRICS_TOKEN: ${PHLARE_METRICS_TOKEN:-}
    PHLARE_SITE_URL: ${PHLARE_SITE_URL:-}
    PHLARE_HEARTBEAT_URL: ${PHLARE_HEARTBEAT_URL:-}
    PHLARE_RING_NAME: ingesters
    PHLARE_REPLICATION_FACTOR: "3"
    PHLARE_RING_ZONE_AWARENESS_ENABLED: "1"
    PHLARE_LEAVE_TIMEOUT_SECONDS: 1m
    # Webhooks that tenants' admins add may not call internal addresses.
    PHLARE_RECEIVER_FORBIDDEN_NETWORKS: private
    # Exposes /metrics and the health checks of ingesters, worker and beat to this network.
    PHLARE_METRICS_BIND: 0.0.0.0
    PHLARE_METRICS_PORT: "4050"
  volumes: [&bucket "bucket:/srv/bucket"]
  depends_on:
    migrate: {condition: service_completed_successfully}
    redis: {condition: service_healthy}

x-is-ready: &is-ready
  test: [CMD, python, -c, "import urllib.request; urllib.request.urlopen('http://127.0.0.1:4050/ready', timeout=5)"]
  interval: 10s
  timeout: 10s
  start_period: 2m

x-ingester: &ingester
  <<: *phlareweb
  healthcheck: *is-ready
  # PHLARE_LEAVE_TIMEOUT_SECONDS to upload, and 15 s to end its tasks and leave the ring.
  stop_grace_period: 75s

x-web: &web
  <<: *phlareweb
  command: [python, -m, phlareweb.web_main, --host, 0.0.0.0, --port, "4040"]
  # Each agent keeps a connection open.
  ulimits: {nofile: 65536}
  environment: {<<: *settings, PHLARE_ROLE: web, PHLARE_BIND: 0.0.0.0, PHLARE_GRPC_BIND: 0.0.0.0}
  stop_grace_period: 15s
  healthcheck:
    test: [CMD, python, -c, "import urllib.request; urllib.request.urlopen('http://127.0.0.1:4040/ready', timeout=5)"]
    interval: 5s
    timeout: 10s
    start_period: 2m

services:
  redis:
    image: valkey/valkey:8.1-alpine
    # No persistence and no eviction: an evicted key would silently lose a push.
    command: [valkey-server, --requirepass, "${REDIS_PASSWORD:?}", --save, "", --appendonly, "no", --maxmemory, 512mb,
      --maxmemory-policy, noeviction]
    environment: {REDISCLI_AUTH: "${REDIS_PASSWORD:?}"}
    restart: unless-stopped
    healthcheck:
      test: [CMD, valkey-cli, ping]
      interval: 5s
      timeout: 3s

  postgres:
    image: postgres:16-alpine
    environment:
      POSTGRES_USER: phlare
      POSTGRES_DB: phlare
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?}
    volumes: ["postgres:/var/lib/postgresql/data"]
    restart: unless-stopped
    healthcheck:
      # Over TCP: during the first start, a temporary server already listens on the Unix socket.
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, phlare, -d, phlare]
      interval: 5s
      timeout: 3s

  # Stops an upgrade that would start with an empty bucket while a former object store still has the profiles.
  old-bucket:
    <<: *phlareweb
    command:
      - python
      - -c
      - |
        import glob, sys
        if glob.glob("/mnt/seaweedfs/*") or glob.glob("/mnt/minio/profiles/*"):
            sys.exit("""This project has its profiles in SeaweedFS or MinIO, and this compose file uses a folder. Either:
        - move: run "phlareweb backup" with the old compose.yaml, and restore into a project with a new name;
        - keep your old compose.yaml, and add PHLARE_ACCESS_ENABLED to its settings;
        - discard these profiles and all other data: docker compose down --volumes""")
    environment: {}
    volumes: ["seaweedfs:/mnt/seaweedfs:ro", "s3:/mnt/minio:ro"]
    depends_on: {}
    restart: "no"

  # The only service that builds the image: several builds of one tag would race.
  migrate:
    <<: *phlareweb
    build:
      context: ../..
      dockerfile: deploy/compose/Dockerfile
    pull_policy: build
    command: [python, manage.py, migrate, --skip-checks]
    # With an empty database, the migration scans the bucket for existing blocks.
    depends_on:
      postgres: {condition: service_healthy}
      old-bucket: {condition: service_completed_successfully}
    restart: "no"

  # Two web servers. Put a load balancer in front, as in deploy/nginx; either one accepts pushes and queries.
  web-0:
    <<: *web
    ports: ["4040:4040", "4317:4317"]
  web-1:
    <<: *web
    ports: ["4041:4040", "4318:4317"]

  ingester-0:
    <<: *ingester
    command: [python, -m, phlareweb.celery_main, worker, -n, ingester-0@%h, -Q,
      "ingester.ingester-0,ingester.ingester-0.read", -P, solo, --without-gossip, --without-mingle, --without-heartbeat]
    environment: {<<: *settings, PHLARE_ROLE: ingester, PHLARE_INSTANCE_ID: ingester-0, PHLARE_ZONE: zone-a}
    volumes: [*bucket, "ingester-0:/var/lib/phlareweb"]
  ingester-1:
    <<: *ingester
    command: [python, -m, phlareweb.celery_main, worker, -n, ingester-1@%h, -Q,
      "ingester.ingester-1,ingester.ingester-1.read", -P, solo, --without-gossip, --without-mingle, --without-heartbeat]
    environment: {<<: *settings, PHLARE_ROLE: ingester, PHLARE_INSTANCE_ID: ingester-1, PHLARE_ZONE: zone-b}
    volumes: [*bucket, "ingester-1:/var/lib/phlareweb"]
  ingester-2:
    <<: *ingester
    command: [python, -m, phlareweb.celery_main, worker, -n, ingester-2@%h, -Q,
      "ingester.ingester-2,ingester.ingester-2.read", -P, solo, --without-gossip, --without-mingle, --without-heartbeat]
    environment: {<<: *settings, PHLARE_ROLE: ingester, PHLARE_INSTANCE_ID: ingester-2, PHLARE_ZONE: zone-c}
    volumes: [*bucket, "ingester-2:/var/lib/phlareweb"]

  worker:
    <<: *phlareweb
    command: [python, -m, phlareweb.celery_main, worker, -n, worker@%h, -Q, "phlare.general,phlare.blocks", -P, threads,
      -c, "2", --without-gossip, --without-mingle, --without-heartbeat]
    environment: {<<: *settings, PHLARE_ROLE: worker}
    healthcheck: *is-ready
    stop_grace_period: 30s

  # Exactly one in a cluster.
  beat:
    <<: *phlareweb
    command: [python, -m, phlareweb.celery_main, beat, --pidfile=]
    environment: {<<: *settings, PHLARE_ROLE: beat}
    healthcheck: *is-ready

volumes:
  postgres:
  bucket:
  # The volumes of SeaweedFS and MinIO. Only old-bucket looks at them.
  seaweedfs:
  s3:
  ingester-0:
  ingester-1:
  ingester-2:
