deadLetters:
  enabled: true
  config:
    cluster: {bootstrap: ["kafka-1:9092"]}
    retry: {to: source, scheduler: true}
    rules:
      - {match: {group: mail}, retry: {to: "retry.{group}.{topic}", rounds: 3, backoff: 1m..1h}}
      - {match: {group: audit}, retry: false}
      - {match: {topic: refunds}, topic: dlq.money}
scheduler: {replicas: 2}
