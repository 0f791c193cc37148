# Pages, queries and pushes over HTTP, with access control on. Agents in the cluster can use the Service, gRPC has to.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: web
  namespace: phlareweb
  # Other controllers need the same two: bodies of 128 MiB, and two minutes for an answer.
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
