# What a user has before the recipe: a consumer with TLS and SASL that rejects a tenth of the records. All its settings come by envFrom.
apiVersion: v1
kind: ConfigMap
metadata: {name: billing}
data: {KAFKA_BOOTSTRAP_SERVERS: "kafka.example.com:9093", KAFKA_SECURITY_PROTOCOL: SASL_SSL}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: billing}
spec:
  replicas: 2
  selector: {matchLabels: {app: billing}}
  template:
    metadata: {labels: {app: billing}}
    spec:
      securityContext: {runAsUser: 1000}
      containers:
        - name: consumer
          image: registry.example.com/client:1
          args: [-bootstrap, $(KAFKA_BOOTSTRAP_SERVERS), -protocol, $(KAFKA_SECURITY_PROTOCOL), -ca, /ca/ca.crt,
                 -mechanism, PLAIN, -user, billing, -password, $(PASSWORD),
                 -topic, orders, -group, billing, -mode, explicit-sync, -rejects, "10"]
          envFrom: [{secretRef: {name: billing}}, {configMapRef: {name: billing}}]
          volumeMounts: [{name: ca, mountPath: /ca}]
      volumes: [{name: ca, configMap: {name: billing-ca}}]
