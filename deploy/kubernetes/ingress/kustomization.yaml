# List this folder under components of your overlay, and patch in your host and class.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - ingress.yaml
patches:
  - patch: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: settings}
      data: {PHLARE_BEHIND_TLS_PROXY: "1", PHLARE_ACCESS_ENABLED: "1"}
