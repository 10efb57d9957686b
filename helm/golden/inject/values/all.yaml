image: {repository: registry.example.com/ackproxy, digest: "sha256:0000000000000000000000000000000000000000000000000000000000000000", pullPolicy: Always}
settings: {drain.timeout: 10s, protocol.max_in_flight: 64, audit.acquisitions: false}
resources: {limits: {memory: 1Gi}}
stateSize: 1Gi
startupProbe: {failureThreshold: 60}
excludedNamespaces: [kube-system, monitoring]
commonLabels: {team: kafka}
imagePullSecrets: [{name: registry}]
audit:
  topic: ackproxy.audit
  stdout: unsent
  secret: audit-writer
  create: {partitions: 24}
  cluster: {bootstrap: ["audit-kafka:9093"], tls: {}, sasl: {mechanism: SCRAM-SHA-512, username: audit-writer}}
envFrom: [{secretRef: {name: aws}}]
deadLetters:
  enabled: true
  secret: dlq-writer
  config: {spool: {max_bytes: 2GiB}, cluster: {sasl: {mechanism: SCRAM-SHA-512, username: dlq}}}
live:
  serviceAccountName: reader
  enabled: true
  secret: audit-reader
  cluster: {sasl: {username: audit-reader}}
