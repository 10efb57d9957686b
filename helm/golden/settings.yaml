---
# Source: ackproxy/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: edge-ackproxy
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: ackproxy
      app.kubernetes.io/instance: edge
      app.kubernetes.io/component: gateway
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 9093
        - port: 19101
        - port: 19102
        - port: 19103
---
# Source: ackproxy/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: edge-ackproxy
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
automountServiceAccountToken: false
---
# Source: ackproxy/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: edge-ackproxy
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
data:
  config.yaml: |
    admin:
      listen: :8080
      readable_from: anywhere
    audit:
      acquisitions: false
      delivery_limit: 7
      delivery_limits:
        orders: 3
      journal:
        intents: "off"
      sinks:
      - stdout
      - flush_timeout: 20s
        topic: audit
        type: kafka
    drain:
      delay: 5s
      grace_period: 65s
      timeout: 35s
    listen:
      advertise: 192.0.2.1
      bootstrap: :9093
      broker_ports:
        base: 19100
        nodes:
          "100001": 19102
          "2147483647": 19103
      mode: ports
      tls:
        cert: /secrets/certificate/tls.crt
        key: /secrets/certificate/tls.key
    log:
      level: info
    policies: []
    protocol: {}
    state:
      dir: /data
      ephemeral: true
    upstream:
      bootstrap: kafka-1:9092,kafka-2:9092,
      host_pattern: kafka-{id}:9092
      nodes:
        "1": kafka-1:9092
        "100001": kafka-100001:9092
        "2147483647": kafka-2147483647:9092
      tls: {}
---
# Source: ackproxy/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: edge-ackproxy
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: ackproxy
    app.kubernetes.io/instance: edge
    app.kubernetes.io/component: gateway
  ports:
    - name: bootstrap
      port: 9092
      targetPort: bootstrap
    - name: broker-1
      port: 19101
      targetPort: broker-1
    - name: broker-100001
      port: 19102
      targetPort: broker-100001
    - name: b-2147483647
      port: 19103
      targetPort: b-2147483647
---
# Source: ackproxy/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: edge-ackproxy
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: ackproxy
      app.kubernetes.io/instance: edge
      app.kubernetes.io/component: gateway
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      annotations:
        checksum/config: f34a25b97f024d36af73b9ea3efbaeb9795fa46d211fb531bca0c2eb1a9bec1d
      labels:
        app.kubernetes.io/component: gateway
        app.kubernetes.io/instance: edge
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: ackproxy
        app.kubernetes.io/version: 0.17.0
        helm.sh/chart: ackproxy-0.17.0
    spec:
      serviceAccountName: edge-ackproxy
      automountServiceAccountToken: false
      # Kubernetes would set variables for a Service named ackproxy, and ackproxy would read them as settings
      enableServiceLinks: false
      terminationGracePeriodSeconds: 65
      securityContext:
        fsGroup: 1337
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1337
        runAsNonRoot: true
        runAsUser: 1000680000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: ackproxy
          image: ghcr.io/ackproxy/ackproxy:0.17.0
          imagePullPolicy: IfNotPresent
          args:
            - run
            - -c
            - /etc/ackproxy/config.yaml
          env:
            # The image sets these variables, and they override the file. ackproxy ignores empty ones
            - name: ACKPROXY_LISTEN_BOOTSTRAP
              value: ""
            - name: ACKPROXY_ADMIN_LISTEN
              value: ""
            - name: ACKPROXY_AUDIT_DEFAULT_FORMAT
              value: envelope
          ports:
            - name: bootstrap
              containerPort: 9093
            - name: admin
              containerPort: 8080
            - name: broker-1
              containerPort: 19101
            - name: broker-100001
              containerPort: 19102
            - name: b-2147483647
              containerPort: 19103
          startupProbe:
            httpGet: {path: /readyz, port: admin}
            failureThreshold: 3600
            periodSeconds: 1
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            failureThreshold: 3
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            failureThreshold: 3
            periodSeconds: 10
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: config
              mountPath: /etc/ackproxy
              readOnly: true
            - name: state
              mountPath: "/data"
            - name: certificate
              mountPath: /secrets/certificate
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: edge-ackproxy
        - name: state
          emptyDir:
            sizeLimit: 64Mi
        - name: certificate
          secret:
            secretName: edge-ackproxy-tls
            defaultMode: 0440
---
# Source: ackproxy/templates/certificate.yaml
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: edge-ackproxy
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
spec:
  secretName: edge-ackproxy-tls
  ipAddresses: ["192.0.2.1"]
  dnsNames: []
  commonName: "192.0.2.1"
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth]
  issuerRef:
    name: ca
