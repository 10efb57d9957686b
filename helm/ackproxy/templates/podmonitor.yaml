{{- if (.Values.podMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- mergeOverwrite (include "ackproxy.metadata" . | fromYaml) (pick .Values.podMonitor "labels") | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "ackproxy.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      {{- with .Values.podMonitor.interval }}
      interval: {{ . }}
      {{- end }}
{{- end }}
