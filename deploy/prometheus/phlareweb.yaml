# Rules for the server itself. docs/how-to/runbook.md has a section for each alert. They use no target labels, so the
# server can also evaluate them over its own metrics: phlareweb rules load deploy/prometheus/phlareweb.yaml
groups:
  - name: phlareweb-rates
    rules:
      - record: phlare:pushed_profiles:rate5m
        expr: sum by (tenant, outcome) (rate(phlare_pushed_profiles_total[5m]))
      - record: phlare:requests:rate5m
        expr: sum by (route) (rate(pyroscope_request_duration_seconds_count[5m]))
      - record: phlare:request_errors:rate5m
        expr: sum by (route) (rate(pyroscope_request_duration_seconds_count{status_code=~"5.."}[5m]))
      - record: phlare:request_seconds:p99
        expr: histogram_quantile(0.99, sum by (route, le) (rate(pyroscope_request_duration_seconds_bucket[5m])))

  - name: phlareweb-page
    rules:
      - alert: PhlareNoMetrics
        expr: absent(phlare_ingester_ready)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: No phlareweb metrics are being scraped
          runbook: docs/how-to/runbook.md#phlarenometrics
      - alert: PhlareRequestsFail
        expr: phlare:request_errors:rate5m{route!="(gateway)"} / phlare:requests:rate5m > 0.05
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.route }} fail"
          runbook: docs/how-to/runbook.md#phlarerequestsfail
      - alert: PhlareOverloaded
        expr: sum(phlare:request_errors:rate5m{route="(gateway)"}) / sum(phlare:requests:rate5m) > 0.05
        for: 5m
        labels: {severity: page}
        annotations:
          summary: The server is overloaded, and rejects {{ $value | humanizePercentage }} of its requests unread
          runbook: docs/how-to/runbook.md#phlareoverloaded
      - alert: PhlareIngesterStalled
        expr: max by (ingester) (max_over_time(phlare_ingester_write_stall_seconds[2m])) > 5
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.ingester }} has pushes waiting, but stores none"
          runbook: docs/how-to/runbook.md#phlareingesterstalled
      - alert: PhlareIngesterReadOnly
        expr: max by (ingester) (phlare_ingester_read_only) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: The disk of {{ $labels.ingester }} is nearly full, it rejects pushes
          runbook: docs/how-to/runbook.md#phlareingesterreadonly
      - alert: PhlareRedisFillsUp
        expr: max(phlare_redis_memory_share) > 0.5
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Redis uses {{ $value | humanizePercentage }} of its memory; at 90 % pushes are rejected
          runbook: docs/how-to/runbook.md#phlareredisfillsup
      - alert: PhlareDatabaseAway
        expr: sum(increase(phlare_tenant_settings_failures_total[5m])) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: The database cannot be read, queries fail
          runbook: docs/how-to/runbook.md#phlaredatabaseaway

  - name: phlareweb-ticket
    rules:
      - alert: PhlareDiskFillsUp
        # A full disk no longer grows, and has no days left.
        expr: min by (disk) (0 * (phlare_disk_free_bytes < 64 * 2^20) or phlare_disk_free_bytes / (phlare_disk_growth_bytes_per_day > 0)) < 7
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: The disk of {{ $labels.disk }} will be full in {{ $value | humanize }} days
          runbook: docs/how-to/runbook.md#phlarediskfillsup
      - alert: PhlareIngesterAway
        expr: sum by (ingester) (increase(phlare_hints_sent_total[5m])) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Pushes are queued for {{ $labels.ingester }}, which is unavailable or lagging
          runbook: docs/how-to/runbook.md#phlareingesteraway
      - alert: PhlareIngesterNotReady
        expr: max by (ingester) (phlare_ingester_ready) == 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.ingester }} runs, but is not ready"
          runbook: docs/how-to/runbook.md#phlareingesternotready
      - alert: PhlareUploadsStopped
        expr: >
          sum(increase(phlare_uploaded_blocks_total[2h])) == 0
          and sum(increase(phlare_ingester_records_total{answer="stored"}[2h])) > 0
        for: 3h
        labels: {severity: ticket}
        annotations:
          summary: Profiles arrive, but no block was uploaded for hours
          runbook: docs/how-to/runbook.md#phlareuploadsstopped
      - alert: PhlareBucketReadsFail
        expr: sum(increase(phlare_bucket_reads_total{outcome="failed"}[10m])) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: Queries over older profiles fail
          runbook: docs/how-to/runbook.md#phlarebucketreadsfail
      - alert: PhlareMergesFail
        expr: max(phlare_compaction_jobs_left{state="set aside"}) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} compaction jobs failed and were quarantined"
          runbook: docs/how-to/runbook.md#phlaremergesfail
      - alert: PhlareDutyOverdue
        expr: max by (duty, ingester) (phlare_duty_overdue) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The duty {{ $labels.duty }} is overdue {{ with $labels.ingester }}on {{ . }}{{ end }}"
          runbook: docs/how-to/runbook.md#phlaredutyoverdue
      - alert: PhlareRetentionStopped
        expr: time() - max(phlare_retention_last_success_timestamp_seconds) > 3600
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: Old profiles were not deleted for {{ $value | humanizeDuration }}
          runbook: docs/how-to/runbook.md#phlareretentionstopped
      - alert: PhlareBlocksDamaged
        expr: max by (ingester) (phlare_ingester_damaged_blocks) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.ingester }} has blocks on its disk that cannot be read"
          runbook: docs/how-to/runbook.md#phlareblocksdamaged
      - alert: PhlareProfilesRejected
        expr: >
          sum by (tenant) (phlare:pushed_profiles:rate5m{outcome="rejected"})
          / sum by (tenant) (phlare:pushed_profiles:rate5m) > 0.1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the profiles of {{ $labels.tenant }} are rejected"
          runbook: docs/how-to/runbook.md#phlareprofilesrejected
      - alert: PhlareMessagesFail
        expr: sum by (receiver) (increase(phlare_receiver_messages_total{outcome!="taken"}[15m])) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.receiver }} does not accept alert notifications"
          runbook: docs/how-to/runbook.md#phlaremessagesfail
