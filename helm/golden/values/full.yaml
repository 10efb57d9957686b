# as much at once as goes together
global: {anything: goes}
brokers: {ids: [11, 2]}
config:
  listen:
    advertise: kafka.example.com
    broker_ports: {base: 20000}
  upstream:
    bootstrap: ["kafka-2.kafka:9092", "[fd00::b]:9092"]
    nodes: {2: "kafka-2.kafka:9092", 11: "[fd00::b]:9092"}
    host_pattern: kafka-{id}.kafka:9092
    dial_timeout: 2s
  protocol:
    max_frame: 10485760
    max_in_flight: 256
    max_buffered: 64MiB
    header_timeout: 3s
    unknown_apis: hide
    sasl_v0: relay
    txn_share_acknowledge: {api_key: 95, arm: never}
  audit:
    sinks:
      - {type: stdout}
      - {type: file, path: /var/lib/ackproxy/audit.jsonl}
  drain: {timeout: 1m30s, delay: 10s}
  log: {level: debug, format: text}
bindAddress: "::"
replicaCount: 3
image:
  repository: registry.example.com/ackproxy
  tag: ignored
  digest: sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855
  pullPolicy: Always
imagePullSecrets: [{name: pull}]
nameOverride: gate
fullnameOverride: kafka-gate
commonLabels: {team: events}
service:
  type: LoadBalancer
  port: 9093
  annotations: {example.com/internal: "true"}
  loadBalancerClass: example.com/nlb
  loadBalancerSourceRanges: [10.0.0.0/8]
  externalTrafficPolicy: Local
  ipFamilyPolicy: PreferDualStack
  sessionAffinity: ClientIP
  sessionAffinityTimeoutSeconds: 86400
serviceAccount: {annotations: {example.com/role: gate}}
state: {sizeLimit: 1Gi}
podDisruptionBudget: {enabled: true, minAvailable: 50%}
resources:
  requests: {cpu: "1", memory: 256Mi}
  limits: {memory: 1Gi}
startupProbe: {periodSeconds: 2, failureThreshold: 30}
readinessProbe: {timeoutSeconds: 2}
livenessProbe: {initialDelaySeconds: 5}
extraArgs: [--log-level, warn]
extraEnv: [{name: GOMAXPROCS, value: "2"}]
extraEnvFrom: [{secretRef: {name: sasl}}]
extraVolumes: [{name: zones, configMap: {name: zones}}]
extraVolumeMounts: [{name: zones, mountPath: /zones, readOnly: true}]
podAnnotations: {prometheus.io/scrape: "true"}
podLabels: {tier: edge}
priorityClassName: high
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: dedicated, operator: Exists}]
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 1
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector: {matchLabels: {app.kubernetes.io/name: gate}}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: {matchLabels: {app.kubernetes.io/name: gate}}
