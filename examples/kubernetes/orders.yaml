# Kafka, a producer that writes one order a second, and the consumer billing, which reads the orders in a share group. Nothing here uses ackproxy yet.
# All objects are in a namespace of their own, so that they replace nothing.
apiVersion: v1
kind: Namespace
metadata: {name: ackproxy-trial}
---
apiVersion: v1
kind: Service
metadata: {name: kafka, namespace: ackproxy-trial}
spec:
  selector: {app: kafka}
  ports: [{port: 9092}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: kafka, namespace: ackproxy-trial}
spec:
  selector: {matchLabels: {app: kafka}}
  template:
    metadata: {labels: {app: kafka}}
    spec:
      enableServiceLinks: false # otherwise Kubernetes sets variables such as KAFKA_PORT, which the image reads as settings
      containers:
        - name: kafka
          image: docker.io/apache/kafka:4.4.0
          env:
            - {name: KAFKA_NODE_ID, value: "1"}
            - {name: KAFKA_PROCESS_ROLES, value: "broker,controller"}
            - {name: KAFKA_LISTENERS, value: "PLAINTEXT://:9092,CONTROLLER://localhost:9093"}
            - {name: KAFKA_ADVERTISED_LISTENERS, value: "PLAINTEXT://kafka.ackproxy-trial:9092"}
            - {name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP, value: "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"}
            - {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            - {name: KAFKA_CONTROLLER_QUORUM_VOTERS, value: "1@localhost:9093"}
            - {name: KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR, value: "1"}
            - {name: KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR, value: "1"}
            - {name: KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR, value: "1"}
          readinessProbe: {tcpSocket: {port: 9092}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop, namespace: ackproxy-trial}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      containers:
        - name: shop
          image: docker.io/apache/kafka:4.4.0
          command: [sh, -c]
          args: ['while sleep 1; do date; done | /opt/kafka/bin/kafka-console-producer.sh --bootstrap-server "$KAFKA_BOOTSTRAP_SERVERS" --topic orders']
          env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "kafka:9092"}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: billing, namespace: ackproxy-trial}
spec:
  selector: {matchLabels: {app: billing}}
  template:
    metadata: {labels: {app: billing}}
    spec:
      containers:
        - name: billing
          image: docker.io/apache/kafka:4.4.0
          command: [/opt/kafka/bin/kafka-console-share-consumer.sh]
          args: [--bootstrap-server, $(KAFKA_BOOTSTRAP_SERVERS), --topic, orders, --group, billing]
          env: [{name: KAFKA_BOOTSTRAP_SERVERS, value: "kafka:9092"}]
