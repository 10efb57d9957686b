{{- /* The rules have a ConfigMap of their own, without a checksum in the pod, so that a change needs no rollout. toYaml would give a large offset an exponent. */}}
{{- if kindIs "slice" .Values.rules -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "ackproxy.fullname" . }}-rules
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "ackproxy.labels" . | nindent 4 }}
data:
  rules.yaml: |
    rules:
      {{- range .Values.rules }}
      - {{ toJson . }}
      {{- else }} []
      {{- end }}
{{- end }}
