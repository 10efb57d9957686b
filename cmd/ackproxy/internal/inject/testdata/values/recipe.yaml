# The recipe of docs/kubernetes.md
image: {repository: registry.example.com/ackproxy}
defaultAnnotations: {ackproxy.io/ca: secret/kafka-ca}
audit:
  topic: ackproxy.audit
  stdout: unsent
  format: envelope
  secret: audit-writer
  cluster: {sasl: {mechanism: SCRAM-SHA-512, username: audit-writer}}
deadLetters:
  enabled: true
  secret: dlq-writer
  config:
    infer: true
    cluster: {sasl: {mechanism: SCRAM-SHA-512, username: dlq-writer}}
live:
  enabled: true
  secret: audit-reader
  cluster:
    bootstrap: ["kafka.example.com:9093"]
    tls: {ca: /secrets/audit/ca.crt}
    sasl: {username: audit-reader}
