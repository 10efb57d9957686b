---
# Source: ackproxy/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kafka-gate
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gate
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
    team: events
spec:
  minAvailable: 50%
  selector:
    matchLabels:
      app.kubernetes.io/name: gate
      app.kubernetes.io/instance: edge
      app.kubernetes.io/component: gateway
---
# Source: ackproxy/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kafka-gate
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gate
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
    team: events
  annotations:
    example.com/role: gate
automountServiceAccountToken: false
---
# Source: ackproxy/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: kafka-gate
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gate
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
    team: events
data:
  config.yaml: |
    admin:
      listen: '[::]:9464'
    audit:
      sinks:
      - type: stdout
      - path: /var/lib/ackproxy/audit.jsonl
        type: file
    drain:
      delay: 10s
      grace_period: 105s
      timeout: 1m30s
    listen:
      advertise: kafka.example.com
      bootstrap: '[::]:19092'
      broker_ports:
        base: 20000
      mode: ports
      tls: {}
    log:
      format: text
      level: debug
    policies: []
    protocol:
      header_timeout: 3s
      max_buffered: 64MiB
      max_frame: 10485760
      max_in_flight: 256
      sasl_v0: relay
      txn_share_acknowledge:
        api_key: 95
        arm: never
      unknown_apis: hide
    state:
      dir: /var/lib/ackproxy
      ephemeral: true
    upstream:
      bootstrap:
      - kafka-2.kafka:9092
      - '[fd00::b]:9092'
      dial_timeout: 2s
      host_pattern: kafka-{id}.kafka:9092
      nodes:
        "2": kafka-2.kafka:9092
        "11": '[fd00::b]:9092'
      tls: {}
---
# Source: ackproxy/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: kafka-gate
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gate
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
    team: events
  annotations:
    example.com/internal: "true"
spec:
  type: LoadBalancer
  selector:
    app.kubernetes.io/name: gate
    app.kubernetes.io/instance: edge
    app.kubernetes.io/component: gateway
  loadBalancerClass: example.com/nlb
  loadBalancerSourceRanges:
  - 10.0.0.0/8
  externalTrafficPolicy: Local
  ipFamilyPolicy: PreferDualStack
  sessionAffinity: ClientIP
  sessionAffinityConfig:
    clientIP:
      timeoutSeconds: 86400
  ports:
    - name: bootstrap
      port: 9093
      targetPort: bootstrap
    - name: broker-11
      port: 20011
      targetPort: broker-11
    - name: broker-2
      port: 20002
      targetPort: broker-2
---
# Source: ackproxy/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kafka-gate
  namespace: kafka
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: gate
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
    team: events
spec:
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: gate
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
        checksum/config: ecc032f81f4fd6686fd50f3886af43a98fc3ee516f21a9f8af03e5d18822f91a
        prometheus.io/scrape: "true"
      labels:
        app.kubernetes.io/component: gateway
        app.kubernetes.io/instance: edge
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/name: gate
        app.kubernetes.io/version: 0.17.0
        helm.sh/chart: ackproxy-0.17.0
        team: events
        tier: edge
    spec:
      serviceAccountName: kafka-gate
      automountServiceAccountToken: false
      # Kubernetes would set variables for a Service named ackproxy, and ackproxy would read them as settings
      enableServiceLinks: false
      terminationGracePeriodSeconds: 105
      priorityClassName: high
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
          image: registry.example.com/ackproxy@sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855
          imagePullPolicy: Always
          args:
            - run
            - -c
            - /etc/ackproxy/config.yaml
            - "--log-level"
            - "warn"
          env:
            # The image sets these variables, and they override the file. ackproxy ignores empty ones
            - name: ACKPROXY_LISTEN_BOOTSTRAP
              value: ""
            - name: ACKPROXY_ADMIN_LISTEN
              value: ""
            - name: ACKPROXY_AUDIT_DEFAULT_FORMAT
              value: envelope
            - name: GOMAXPROCS
              value: "2"
          envFrom:
            - secretRef:
                name: sasl
          ports:
            - name: bootstrap
              containerPort: 19092
            - name: admin
              containerPort: 9464
            - name: broker-11
              containerPort: 20011
            - name: broker-2
              containerPort: 20002
          startupProbe:
            httpGet: {path: /readyz, port: admin}
            failureThreshold: 30
            periodSeconds: 2
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            failureThreshold: 3
            periodSeconds: 5
            timeoutSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            failureThreshold: 3
            initialDelaySeconds: 5
            periodSeconds: 10
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: "1"
              memory: 256Mi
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
            - mountPath: /zones
              name: zones
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: kafka-gate
        - name: state
          emptyDir:
            sizeLimit: 1Gi
        - configMap:
            name: zones
          name: zones
      imagePullSecrets:
      - name: pull
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
      - key: dedicated
        operator: Exists
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: gate
              topologyKey: kubernetes.io/hostname
            weight: 1
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: gate
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
