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
      listen: 0.0.0.0:9464
    audit:
      sinks:
      - type: stdout
    drain:
      delay: 5s
      grace_period: 45s
      timeout: 35s
    listen:
      advertise: edge-ackproxy.kafka.svc
      bootstrap: 0.0.0.0:19092
      broker_ports:
        base: 19100
      mode: ports
      tls: {}
    log:
      level: info
    policies: []
    protocol: {}
    state:
      dir: /var/lib/ackproxy
      ephemeral: true
    upstream:
      bootstrap:
      - kafka:9092
      host_pattern: ""
      nodes: {}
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
    - name: broker-2
      port: 19102
      targetPort: broker-2
    - name: broker-3
      port: 19103
      targetPort: broker-3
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
        checksum/config: dacaa77304ad2f633b54ac9fcaf415c6a71e79bbcbe619c8dc994446897ded75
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
      terminationGracePeriodSeconds: 45
      securityContext:
        fsGroup: 1337
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1337
        runAsNonRoot: true
        runAsUser: 1337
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
              containerPort: 19092
            - name: admin
              containerPort: 9464
            - name: broker-1
              containerPort: 19101
            - name: broker-2
              containerPort: 19102
            - name: broker-3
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
              mountPath: "/var/lib/ackproxy"
      volumes:
        - name: config
          configMap:
            name: edge-ackproxy
        - name: state
          emptyDir:
            sizeLimit: 64Mi
