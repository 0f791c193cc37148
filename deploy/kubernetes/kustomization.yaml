# Install with kubectl apply -k, from an overlay that sets the image, the addresses and the zones. Apply later
# changes with upgrade.sh. The folders ingress and monitoring are optional components. PostgreSQL and the bucket are not
# included: they outlive the cluster and are best run as managed services.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: phlareweb
resources:
  - namespace.yaml
  - settings.yaml
  - secret.yaml
  - redis.yaml
  - migrate.yaml
  - ingesters.yaml
  - web.yaml
  - worker.yaml
  - beat.yaml
labels:
  - pairs: {app.kubernetes.io/part-of: phlareweb}
    includeTemplates: true
images:
  - name: phlareweb
    newName: registry.example/phlareweb
    newTag: "1"
