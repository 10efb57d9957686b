# Values for the gateway chart. They mount a rules ConfigMap that Helm does not own, so that a pause survives upgrades
# and rollbacks: see docs/gitops.md. Helm replaces lists, so copy these entries if you have further volumes.
config:
  rules: /etc/ackproxy-shared-rules/rules.yaml
extraVolumes:
  - {name: shared-rules, configMap: {name: ackproxy-gateway-rules}}
extraVolumeMounts:
  - {name: shared-rules, mountPath: /etc/ackproxy-shared-rules, readOnly: true}
