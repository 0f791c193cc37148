# Migrates the catalogue. A Job is immutable, so upgrade.sh deletes it before applying a new version.
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  labels: {app: migrate}
spec:
  backoffLimit: 10
  template:
    metadata: {labels: {app: migrate}}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: migrate
          image: phlareweb
          # With the system checks, so that an invalid setting stops an upgrade before any process is restarted.
          command: [python, manage.py, migrate]
          envFrom: [{configMapRef: {name: settings}}, {secretRef: {name: secrets}}]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources: {requests: {cpu: 500m, memory: 512Mi}, limits: {memory: 2Gi}}
