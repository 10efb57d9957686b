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
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - port: 19092
      from:
      - ipBlock:
          cidr: 10.0.0.0/24
    - ports:
        - port: 9464
      from:
      - namespaceSelector:
          matchLabels:
            kubernetes.io/metadata.name: monitoring
  egress:
  - ports:
    - port: 9092
    - port: 53
      protocol: UDP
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
      timeout: 35s
    listen:
      bootstrap: 0.0.0.0:19092
      limits:
        max_connections: 1000000
      mode: sni
      proxy_protocol:
        trusted_networks:
        - 10.0.0.0/24
      sni:
        domain: kafka.example.com
        port: 443
      tls:
        cert: /secrets/certificate/tls.crt
        key: /secrets/certificate/tls.key
    log:
      level: info
    policies:
    - builtin: dlq
      config: {}
      name: letters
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
---
# Source: ackproxy/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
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
  replicas: 3
  serviceName: edge-ackproxy
  # A pod that is not ready must not keep others from starting. Upgrades still replace one pod at a time
  podManagementPolicy: Parallel
  # A load balancer needs time to notice a new pod, before the next one stops
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: ackproxy
      app.kubernetes.io/instance: edge
      app.kubernetes.io/component: gateway
  template:
    metadata:
      annotations:
        checksum/config: 40ffbbadec751198336a65f5fd1ce6228bf4c8f25fee0877a7a649adb86f1cf8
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
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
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
              memory: 1Gi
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
            - name: certificate
              mountPath: /secrets/certificate
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: edge-ackproxy
        - name: certificate
          secret:
            secretName: edge-ackproxy-tls
            defaultMode: 0440
  persistentVolumeClaimRetentionPolicy:
    whenScaled: Retain
    whenDeleted: Retain
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: state
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 2Gi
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
  dnsNames: ["*.kafka.example.com"]
  commonName: "*.kafka.example.com"
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth]
  issuerRef:
    kind: ClusterIssuer
    name: ca
---
# Source: ackproxy/templates/podmonitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/instance: edge
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-0.17.0
    release: prometheus
  name: edge-ackproxy
  namespace: kafka
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: ackproxy
      app.kubernetes.io/instance: edge
      app.kubernetes.io/component: gateway
  podMetricsEndpoints:
    - port: admin
      interval: 15s
---
# Source: ackproxy/templates/tlsroute.yaml
apiVersion: gateway.networking.k8s.io/v1
kind: TLSRoute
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
  parentRefs:
    - name: public
  hostnames: ["*.kafka.example.com"]
  rules:
    - backendRefs:
        - name: edge-ackproxy
          port: 9092
