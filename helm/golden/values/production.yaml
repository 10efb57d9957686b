replicaCount: 3
state: {persistence: {enabled: true}}
openshift: true
config:
  listen:
    mode: sni
    sni: {domain: kafka.example.com}
    proxy_protocol: {trusted_networks: [10.0.0.0/24]}
    limits: {max_connections: 1000000}
  upstream: {bootstrap: [kafka:9092]}
  policies: [{name: letters, builtin: dlq}]
resources: {limits: {memory: 1Gi}}
certificate: {enabled: true, issuerRef: {name: ca, kind: ClusterIssuer}}
tlsRoute: {enabled: true, parentRefs: [{name: public}]}
podMonitor: {enabled: true, interval: 15s, labels: {release: prometheus}}
networkPolicy:
  enabled: true
  clients: [{ipBlock: {cidr: 10.0.0.0/24}}]
  monitoring: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  egress: [{ports: [{port: 9092}, {port: 53, protocol: UDP}]}]
