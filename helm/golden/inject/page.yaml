---
# Source: ackproxy-inject/templates/dead-letter-page.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ackproxy-dlq-ui
  namespace: ackproxy
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: inject
      app.kubernetes.io/name: ackproxy-dlq-ui
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 4180}]
      from:
      - namespaceSelector:
          matchLabels:
            kubernetes.io/metadata.name: ingress
---
# Source: ackproxy-inject/templates/dead-letter-page.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: ackproxy-dlq-ui
  namespace: ackproxy
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
data:
  oauth2-proxy.yaml: |
    server: {bindAddress: ":4180"}
    upstreamConfig:
      upstreams:
        - {id: page, path: /, uri: "http://127.0.0.1:8080"}
    injectRequestHeaders:
      - name: X-Forwarded-Email
        values: [{claimSource: {claim: email}}]
      - name: X-Ackproxy-Secret
        values: [{secretSource: {fromFile: /secrets/login/page-secret}}]
    providers:
      - clientID: dead-letters
        clientSecretFile: /secrets/login/client-secret
        code_challenge_method: S256
        id: login
        oidcConfig:
          audienceClaims:
          - aud
          emailClaim: email
          groupsClaim: groups
          insecureSkipNonce: false
          issuerURL: https://login.example.com/realms/staff
        provider: oidc
---
# Source: ackproxy-inject/templates/dead-letter-page.yaml
apiVersion: v1
kind: Service
metadata:
  name: ackproxy-dlq-ui
  namespace: ackproxy
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
spec:
  selector:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/name: ackproxy-dlq-ui
  ports:
    - {name: http, port: 4180, targetPort: http}
---
# Source: ackproxy-inject/templates/dead-letter-page.yaml
# The page for dead letters, behind its login proxy. It has one replica, because a running action is in its memory.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ackproxy-dlq-ui
  namespace: ackproxy
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/instance: inject
      app.kubernetes.io/name: ackproxy-dlq-ui
  template:
    metadata:
      labels:
        ackproxy.io/inject: "false"
        app.kubernetes.io/instance: inject
        app.kubernetes.io/name: ackproxy-dlq-ui
      annotations:
        checksum/login: 20fdb9cd77fe673d22386f6da1a02bc7379465ea1d90cbe7c04604c5e96ee2e8
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables would begin with ACKPROXY_, like settings
      containers:
        - name: page
          image: ghcr.io/ackproxy/ackproxy:0.17.0
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
            runAsGroup: 19092
            runAsNonRoot: true
            runAsUser: 19092
            seccompProfile:
              type: RuntimeDefault
          args: ["dlq","ui","--listen=127.0.0.1:8080","--secret-file=/secrets/page/page-secret","--allow-edit"]
          resources: {"limits":{"memory":"512Mi"},"requests":{"cpu":"100m","memory":"128Mi"}}
          env:
            - name: ACKPROXY_LISTEN_BOOTSTRAP # no proxy runs here, and "validate" would warn of the image's 0.0.0.0
              value: 127.0.0.1:19092
            - name: ACKPROXY_ADMIN_LISTEN # nor can one say which groups are paused
              value: none
            - name: ACKPROXY_EXTRA_POLICY # without a policy, the command would ask a proxy on its machine for the brokers
              value: "{\"builtin\":\"dlq\",\"config\":{},\"name\":\"dlq\"}"
            - name: ACKPROXY_KAFKA_CLIENT_PROPERTIES
              value: /secrets/kafka-client/client.properties
          volumeMounts:
            - mountPath: /secrets/kafka-client
              name: kafka-client
              readOnly: true
            - mountPath: /secrets/page
              name: page-secret
              readOnly: true
        - name: login
          image: "registry.example.com/oauth2-proxy:v7.15.1"
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
            runAsGroup: 19092
            runAsNonRoot: true
            runAsUser: 19092
            seccompProfile:
              type: RuntimeDefault
          args:
            - --alpha-config=/etc/login/oauth2-proxy.yaml
            - "--redirect-url=https://dead-letters.example.com/oauth2/callback"
            - "--email-domain=example.com"
            - --cookie-secret-file=/secrets/login/cookie-secret
            - --cookie-samesite=lax
            - --cookie-expire=8h
            - --cookie-refresh=1m # notices a session that has ended at the issuer
            - --skip-provider-button
            - --api-route=^/api/ # answers 401, for which the page says that the login has expired
            - --skip-auth-route=GET=^/healthz$ # the kubelet cannot reach the page's own port
            - --exclude-logging-path=/healthz,/ping
          ports:
            - {name: http, containerPort: 4180}
          readinessProbe: # through the login proxy to the page, which stays up while the brokers are gone
            httpGet: {path: /healthz, port: http}
          livenessProbe:
            httpGet: {path: /ping, port: http}
            timeoutSeconds: 10
          resources: {"limits":{"memory":"128Mi"},"requests":{"cpu":"10m","memory":"32Mi"}}
          volumeMounts:
            - {name: login-config, mountPath: /etc/login, readOnly: true}
            - {name: login, mountPath: /secrets/login, readOnly: true}
      volumes:
        - name: login-config
          configMap: {name: ackproxy-dlq-ui}
        - name: login
          secret: {secretName: "dead-letters-login"}
        - name: page-secret
          secret: {secretName: "dead-letters-login", items: [{key: page-secret, path: page-secret}]}
        - name: kafka-client
          secret:
            optional: true
            secretName: ackproxy-dlq-ui
