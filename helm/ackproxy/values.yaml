# All values with their defaults. You must set config.upstream.bootstrap, and brokers.ids unless config.listen.mode is sni.
# Also set config.upstream.host_pattern or config.upstream.nodes, so that every new pod can serve all brokers at once.

brokers:
  # The ids of all brokers. The Service gets a port for each: config.listen.broker_ports.base + id.
  # Clients cannot reach a broker that is not in this list.
  ids: []

# Rules that change or delay acknowledgements. Once this is a list, even [], a change reaches the pods without a rollout.
# But Helm then owns the rules, so an upgrade ends a pause, or fails: see docs/gitops.md.
# rules:
#   - {name: retry-first, match: {group: billing, type: reject, delivery_count: 1..3}, do: {change: release, delay: 1s}}

# The configuration of ackproxy, with every key of its configuration file. The chart has defaults for the listen addresses and the state directory.
config:
  listen:
    mode: ports # or sni: one port for all brokers
    # sni: {} # domain, and the port that is advertised to clients; default: service.port, or 443 with a tlsRoute
    # proxy_protocol: {} # trusted_networks
    # limits: {} # max_connections, max_connections_per_address, max_connections_per_principal, new_connections_per_second
    advertise: "" # the host that clients connect to; default: the name of the Service, NAME.NAMESPACE.svc
    broker_ports:
      base: 19100 # the broker with the id n gets the port base + n
      # nodes: {} # ports for large ids, for example 100001: 19101
    tls: {} # cert, key, client_ca, client_auth, crl, principal_rules, optional; mount the files with secretMounts
  upstream:
    bootstrap: [] # host:port of one or more brokers
    nodes: {} # addresses by broker id, for example 1: kafka-1:9092
    host_pattern: "" # address of all brokers that are not in nodes, for example kafka-{id}.kafka:9092
    tls: {} # enabled, ca, cert, key, server_name, principals; mount the files with secretMounts
  protocol: {} # max_frame, max_in_flight, max_buffered, keep_records, header_timeout, unknown_apis, sasl_v0, txn_share_acknowledge
  policies: [] # ackproxy applies the policies in this order
  audit:
    # format: original # of audit events on standard output. Default: envelope. See docs/reference/log-shippers.md
    sinks:
      - type: stdout
  drain:
    timeout: 35s # how long a stopping pod waits for consumers to finish their records
    # delay: 5s # how long a stopping pod still accepts new clients; default: 5s, or 0s for a single pod with a persistent volume
  log:
    level: info

# The address that the container listens on. Use "::" if pods have IPv6 addresses. It also accepts IPv4 if pods have both.
bindAddress: 0.0.0.0

replicaCount: 1

image:
  repository: ghcr.io/ackproxy/ackproxy # a placeholder: build your own image, see docs/install.md
  tag: "" # default: the chart's appVersion
  digest: "" # sha256:…; overrides the tag
  pullPolicy: IfNotPresent
imagePullSecrets: [] # [{name: …}]

# Names of the objects. If you change them later, the release gets a new volume claim, and spooled dead letters stay in the old claim.
nameOverride: ""
fullnameOverride: ""
commonLabels: {} # for all objects and pods, but not for selectors

service:
  # ClusterIP or LoadBalancer. NodePort cannot work: clients would get port numbers that do not match the node ports.
  type: ClusterIP
  port: 9092 # the port of the bootstrap server
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: "" # for a LoadBalancer; with Local, the audit log has the real addresses of clients
  ipFamilyPolicy: ""
  # None or ClientIP. With several replicas, a client that acknowledges on a second connection needs ClientIP.
  sessionAffinity: None
  sessionAffinityTimeoutSeconds: 10800 # for ClientIP: how long after its last new connection a client keeps its replica

serviceAccount:
  create: true # its token is never mounted
  name: ""
  annotations: {}

# The state directory: known broker addresses, and dead letters that are not written yet (the spool of a dlq policy).
# Without persistence it is deleted with the pod.
state:
  sizeLimit: "" # of the emptyDir, if persistence is off; includes audit files in it. Default: 64Mi, plus the spool of each dlq policy
  persistence:
    enabled: false
    # true: a StatefulSet with a claim for each replica. false: a Deployment with one pod and one claim.
    # auto: switches to true with the second replica, and stays true. Set it yourself if you use helm template, as Argo CD does.
    perReplica: auto
    drainedClaims: [] # claims without spooled dead letters, which an upgrade may leave without a pod
    existingClaim: "" # only for a single pod
    keep: true # keep the claim after helm uninstall, because it can contain the only copy of dead letters
    # You cannot change these two later, except to a larger size if the storage class allows it.
    size: 2Gi # the spool uses up to 1GiB by default (spool.max_bytes)
    storageClassName: "" # default: the cluster's default class
    accessModes: [ReadWriteOnce]
    annotations: {}

podDisruptionBudget:
  enabled: false
  # Set one of the two, or neither for maxUnavailable: 1. minAvailable must be lower than replicaCount. Otherwise nodes cannot be drained.
  minAvailable: ""
  maxUnavailable: ""

# A certificate for clients from cert-manager, in the Secret NAME-tls. It enables TLS.
certificate:
  enabled: false
  issuerRef: {} # name, kind, group
  extraDnsNames: [] # in addition to the advertised host name

# A route of the Gateway API, for the mode sni. The Gateway's listener needs the TLS mode Passthrough.
tlsRoute:
  enabled: false
  apiVersion: gateway.networking.k8s.io/v1
  parentRefs: [] # [{name: …, namespace: …, sectionName: …}]

# For the Prometheus operator. Set labels so that your Prometheus selects the objects.
podMonitor:
  enabled: false
  labels: {}
  interval: "" # default: Prometheus's scrape interval
prometheusRule:
  enabled: false # the rules cover every ackproxy that Prometheus sees, so enable them in only one release
  labels: {}

networkPolicy:
  enabled: false
  clients: [] # peers that may reach the Kafka ports; []: everybody
  monitoring: [] # peers that may reach the admin port; []: only the node, for the probes
  egress: [] # rules for brokers, DNS and all else that ackproxy needs; []: no restriction

openshift: false # true leaves out the user and group id 1337, so that the cluster assigns them
podSecurityContext: {} # replaces single fields, for example runAsUser

resources:
  requests:
    cpu: 100m
    memory: 64Mi
  limits:
    memory: 512Mi # ackproxy sizes its buffers to this limit: see the table in docs/sizing.md

# A pod is ready when it can reach a broker. If Kafka is down, pods are not ready, but they are not restarted.
startupProbe:
  periodSeconds: 1
  failureThreshold: 3600
readinessProbe:
  periodSeconds: 5
  failureThreshold: 3
livenessProbe:
  periodSeconds: 10
  failureThreshold: 3

# Secrets to mount as folders, for certificates, keys and password files: [{secret: gate-tls, path: /secrets/gate}]
secretMounts: []

extraArgs: [] # more arguments for "ackproxy run"
extraEnv: [] # ACKPROXY_… variables override config. Do not change the ports with them. For secrets, use secretMounts
extraEnvFrom: []
extraVolumes: [] # not for plugins: they must be part of the image, see README.md
extraVolumeMounts: []

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
