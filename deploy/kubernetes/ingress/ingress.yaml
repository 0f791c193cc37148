# Pages, queries and pushes over HTTP, with access control enabled. Agents in the cluster can use the Service directly;
# gRPC clients must.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: web
  namespace: phlareweb
  # Other controllers need the same two settings: a body limit of 128 MiB and a response timeout of two minutes.
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: 128m
    nginx.ingress.kubernetes.io/proxy-read-timeout: "120"
spec:
  tls: [{hosts: [profiles.example], secretName: web-tls}]
  rules:
    - host: profiles.example
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: web, port: {name: http}}}}
