# What Helm reads in its own way: yes, null and large numbers
image: {tag: 0.5.0}
openshift: yes
defaultAnnotations: {ackproxy.io/client-cert: secret/user/user.crt, ackproxy.io/protocol: SASL_SSL, ackproxy.io/variable: ""}
settings: {drain.timeout: null, drain.grace_period: 1m, audit.journal.max_bytes: 104857600, admin.listen: ":9500"}
audit: {topic: a, create: null}
deadLetters: {enabled: on, config: {create: null, topic: "dlq.{group}"}}
resources: {requests: null, limits: {cpu: 2, ephemeral-storage: 5Gi}}
stateSize: 1.5Gi
livenessProbe: {periodSeconds: null, timeoutSeconds: 5}
