{{- if (.Values.networkPolicy).enabled }}
{{- if and (.Values.podMonitor).enabled (not .Values.networkPolicy.monitoring) }}
  {{- fail "networkPolicy.monitoring: name the pods of Prometheus, or the policy blocks the PodMonitor" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "ackproxy.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "ackproxy.selectorLabels" . | nindent 6 }}
  policyTypes: [Ingress{{ if .Values.networkPolicy.egress }}, Egress{{ end }}]
  ingress:
    - ports:
        - port: {{ include "ackproxy.bootstrapPort" . }}
        {{- range include "ackproxy.brokerPorts" . | fromJsonArray }}
        - port: {{ .port }}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      {{- toYaml (dict "from" .) | nindent 6 }}
      {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports:
        - port: {{ include "ackproxy.adminPort" $ }}
      {{- toYaml (dict "from" .) | nindent 6 }}
    {{- end }}
  {{- with .Values.networkPolicy.egress }}
  {{- toYaml (dict "egress" .) | nindent 2 }}
  {{- end }}
{{- end }}
