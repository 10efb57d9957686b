brokers: {ids: [1, 100001, 2147483647]}
podSecurityContext: {runAsUser: 1000680000}
networkPolicy: {enabled: true}
certificate: {enabled: true, issuerRef: {name: ca}}
config:
  listen:
    bootstrap: ":9093"
    advertise: 192.0.2.1
    broker_ports: {nodes: {100001: 19102, 2147483647: 19103}}
  upstream: {bootstrap: "kafka-1:9092,kafka-2:9092,", host_pattern: "kafka-{id}:9092"}
  audit:
    sinks: [stdout, {type: kafka, topic: audit, flush_timeout: 20s}]
    acquisitions: false
    delivery_limit: 7
    delivery_limits: {orders: 3}
    journal: {intents: off}
  admin: {listen: ":8080", readable_from: anywhere}
  state: {dir: /data}
