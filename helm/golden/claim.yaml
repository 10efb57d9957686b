---
# Source: ackproxy/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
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
  maxUnavailable: 0
  selector:
    matchLabels:
      app.kubernetes.io/name: ackproxy
      app.kubernetes.io/instance: edge
      app.kubernetes.io/component: gateway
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
      delay: 0s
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
    - name: broker-0
      port: 19100
      targetPort: broker-0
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
    type: Recreate
  template:
    metadata:
      annotations:
        checksum/config: 27062b2e1ae2b42e89368c4839b69f3b6f71527eeda8c016d1d35c6cb3e12601
      labels:
        app.kubernetes.io/component: gateway
        app.kubernetes.io/instance: edge
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: ackproxy
        app.kubernetes.io/version: 0.17.0
        helm.sh/chart: ackproxy-0.17.0
    spec:
      serviceAccountName: own
      automountServiceAccountToken: false
      # Kubernetes would set variables for a Service named ackproxy, and ackproxy would read them as settings
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40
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
            - name: broker-0
              containerPort: 19100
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
          persistentVolumeClaim:
            claimName: mine
