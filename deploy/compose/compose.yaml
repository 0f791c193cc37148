# A whole cluster of containers on one machine: what runs where on several, with the same commands and settings.
#   cp deploy/compose/.env.example deploy/compose/.env, and fill it
#   docker compose -f deploy/compose/compose.yaml up -d --build --wait
# docs/deployment.md says what has to be equal everywhere and how to restart without refusing a push.
name: phlareweb

x-phlareweb: &phlareweb
  image: phlareweb
  build:
    context: ../..
    dockerfile: deploy/compose/Dockerfile
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment: &settings
    PHLARE_SECRET_KEY: ${SECRET_KEY:?}
    PHLARE_ADMIN_TOKEN: ${ADMIN_TOKEN:?}
    PHLARE_REDIS_URL: redis://:${REDIS_PASSWORD:?}@redis:6379/0
    PHLARE_DATABASE_URL: postgresql://phlare:${POSTGRES_PASSWORD:?}@postgres:5432/phlare
    PHLARE_S3_BUCKET: profiles
    PHLARE_S3_REGION: us-east-1
    PHLARE_S3_ENDPOINT_URL: http://s3:9000
    PHLARE_S3_ADDRESSING_STYLE: path
    PHLARE_S3_ACCESS_KEY_ID: ${S3_ACCESS_KEY_ID:?}
    PHLARE_S3_SECRET_ACCESS_KEY: ${S3_SECRET_ACCESS_KEY:?}
    PHLARE_RING_NAME: ingesters
    PHLARE_REPLICATION_FACTOR: "3"
    PHLARE_RING_ZONE_AWARENESS_ENABLED: "1"
    PHLARE_LEAVE_TIMEOUT_SECONDS: 1m
    # /metrics and the checks of ingesters, worker and beat, for containers of this network.
    PHLARE_METRICS_BIND: 0.0.0.0
    PHLARE_METRICS_PORT: "4050"
  depends_on: &needs
    migrate: {condition: service_completed_successfully}
    redis: {condition: service_healthy}
    s3-bucket: {condition: service_completed_successfully}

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
    # Keeps nothing on disk and never evicts: an evicted key would be a push lost in silence.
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
      test: [CMD, pg_isready, -U, phlare, -d, phlare]
      interval: 5s
      timeout: 3s

  s3:
    image: minio/minio:RELEASE.2025-04-22T22-12-26Z
    command: [server, /data]
    environment: &minio
      MINIO_ROOT_USER: ${S3_ACCESS_KEY_ID:?}
      MINIO_ROOT_PASSWORD: ${S3_SECRET_ACCESS_KEY:?}
    volumes: ["s3:/data"]
    restart: unless-stopped
    healthcheck:
      test: [CMD, mc, ready, local]
      interval: 5s
      timeout: 3s

  s3-bucket:
    image: minio/minio:RELEASE.2025-04-22T22-12-26Z
    entrypoint: [sh, -c]
    command:
      - mc alias set s3 http://s3:9000 "$$MINIO_ROOT_USER" "$$MINIO_ROOT_PASSWORD" && mc mb --ignore-existing s3/profiles
    environment: *minio
    depends_on: {s3: {condition: service_healthy}}
    restart: "no"

  migrate:
    <<: *phlareweb
    command: [python, manage.py, migrate, --skip-checks]
    depends_on: {postgres: {condition: service_healthy}}
    restart: "no"

  # Two web servers. Put a balancer in front, as in deploy/nginx; pushes and queries may go to either.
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
    volumes: ["ingester-0:/var/lib/phlareweb"]
  ingester-1:
    <<: *ingester
    command: [python, -m, phlareweb.celery_main, worker, -n, ingester-1@%h, -Q,
      "ingester.ingester-1,ingester.ingester-1.read", -P, solo, --without-gossip, --without-mingle, --without-heartbeat]
    environment: {<<: *settings, PHLARE_ROLE: ingester, PHLARE_INSTANCE_ID: ingester-1, PHLARE_ZONE: zone-b}
    volumes: ["ingester-1:/var/lib/phlareweb"]
  ingester-2:
    <<: *ingester
    command: [python, -m, phlareweb.celery_main, worker, -n, ingester-2@%h, -Q,
      "ingester.ingester-2,ingester.ingester-2.read", -P, solo, --without-gossip, --without-mingle, --without-heartbeat]
    environment: {<<: *settings, PHLARE_ROLE: ingester, PHLARE_INSTANCE_ID: ingester-2, PHLARE_ZONE: zone-c}
    volumes: ["ingester-2:/var/lib/phlareweb"]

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
  s3:
  ingester-0:
  ingester-1:
  ingester-2:
