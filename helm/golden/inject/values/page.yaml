injectByLabel: false
deadLetterPage:
  enabled: true
  kafkaClient: {secret: ackproxy-dlq-ui}
  allowEdit: true
  login:
    image: registry.example.com/oauth2-proxy:v7.15.1
    url: https://dead-letters.example.com
    issuer: https://login.example.com/realms/staff
    clientID: dead-letters
    secret: dead-letters-login
    emailDomains: [example.com]
  networkPolicy:
    enabled: true
    clients: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ingress}}}]
