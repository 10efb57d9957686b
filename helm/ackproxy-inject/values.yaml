# All values with their defaults. You have to set only image.repository.

image:
  repository: ghcr.io/ackproxy/ackproxy # a placeholder: no image is published, so name the one that you have built
  tag: "" # default: the chart's appVersion
  digest: "" # sha256:…; overrides the tag
  pullPolicy: IfNotPresent
imagePullSecrets: [] # as in a pod: [{name: registry}]. The Secrets must be in the namespace of each pod

# Settings of every sidecar, with their names from ackproxy's configuration. The annotation set.ackproxy.io/NAME of a pod or namespace overrides them.
settings:
  listen.bootstrap: 127.0.0.1:19092 # the address that the application connects to
  admin.listen: ":9464" # health checks and metrics
  drain.timeout: 5s # can be short, because the application stops before the sidecar

resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 512Mi # use 640Mi with dead letters (policy dlq)

stateSize: 64Mi # size limit of the emptyDir; the spool of each dlq policy and every max_bytes in the settings are added

# The application starts after the sidecar has reached a broker.
startupProbe:
  periodSeconds: 1
  failureThreshold: 3600
livenessProbe:
  periodSeconds: 10
  failureThreshold: 3

# Pods in these namespaces never get a sidecar.
excludedNamespaces: [kube-system]

commonLabels: {} # for the objects of this chart, not for pods
