kafkaClient: &identity {tokenAudience: "https://keycloak.example.com/realms/kafka"}
audit:
  topic: ackproxy.audit
  cluster:
    bootstrap: ["kafka:9092"]
    sasl: &sasl
      mechanism: OAUTHBEARER
      token_url: https://keycloak.example.com/realms/kafka/protocol/openid-connect/token
      client_assertion_file: /secrets/identity/token
deadLetters: {enabled: true, config: {cluster: {sasl: *sasl}}}
live: {enabled: true, serviceAccountName: reader, kafkaClient: *identity}
operator: {enabled: true, serviceAccountName: operator, kafkaClient: *identity, cluster: {sasl: *sasl}}
