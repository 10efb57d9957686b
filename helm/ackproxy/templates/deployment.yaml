{{- include "ackproxy.check" . }}
{{- if not (include "ackproxy.perReplica" .) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "ackproxy.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount }}
  selector:
    matchLabels:
      {{- include "ackproxy.selectorLabels" . | nindent 6 }}
  strategy:
    {{- if .Values.state.persistence.enabled }}
    type: Recreate
    {{- else }}
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    {{- end }}
  template:
    {{- include "ackproxy.pod" . | nindent 4 }}
{{- end }}
