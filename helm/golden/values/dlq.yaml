# dead letters without a volume: the emptyDir has room for both spools
brokers: {ids: [0]}
secretMounts:
  - {secret: kafka-dlq, path: /secrets/kafka}
  - {secret: kafka-ca, path: /secrets/ca}
config:
  upstream: {bootstrap: ["kafka:9092"]}
  policies:
    - name: letters
      builtin: dlq
      on_failure: respond
      config:
        max_letters: 20000
        on: [reject]
        cluster: &cluster
          bootstrap: ["kafka:9093"]
          tls: {ca: /secrets/ca/ca.crt}
          sasl: {mechanism: SCRAM-SHA-512, username: dlq, password_file: /secrets/kafka/password}
        source: *cluster
    - name: spooled
      builtin: dlq
      config: {cluster: {bootstrap: ["kafka:9092"]}, on_failure: [spool, close]}
    - {name: edge, builtin: endpoints, config: {rules: [{advertise: edge}]}}
