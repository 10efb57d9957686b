{{- if include "ackproxy.perReplica" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "ackproxy.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ include "ackproxy.fullname" . }}
  # A pod that is not ready must not keep others from starting. Upgrades still replace one pod at a time
  podManagementPolicy: Parallel
  # A load balancer needs time to notice a new pod, before the next one stops
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "ackproxy.selectorLabels" . | nindent 6 }}
  template:
    {{- include "ackproxy.pod" . | nindent 4 }}
  {{- with .Values.state.persistence }}
  persistentVolumeClaimRetentionPolicy:
    whenScaled: Retain
    whenDeleted: {{ ternary "Retain" "Delete" .keep }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: state
        {{- with .annotations }}
        {{- toYaml (dict "annotations" .) | nindent 8 }}
        {{- end }}
      spec:
        {{- include "ackproxy.claimSpec" . | nindent 8 }}
  {{- end }}
{{- end }}
