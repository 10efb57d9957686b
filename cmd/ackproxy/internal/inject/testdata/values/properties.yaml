kafkaClient: {secret: ackproxy-proxy}
audit: {topic: ackproxy.audit}
deadLetters: {enabled: true}
live: {enabled: true, kafkaClient: {secret: ackproxy-reader}}
operator: {enabled: true, kafkaClient: {secret: ackproxy-operator}}
