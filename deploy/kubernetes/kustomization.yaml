# kubectl apply -k deploy/kubernetes, from an overlay of your own that names the image, the addresses and the zones.
# That installs; later changes go through upgrade.sh. The folders ingress and monitoring are optional components.
# PostgreSQL and the bucket are not here: they outlive the cluster and are best somebody's whose work they are.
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
