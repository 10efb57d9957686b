apiVersion: v1
kind: Service
metadata:
  {{- include "ackproxy.metadata" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "ackproxy.selectorLabels" . | nindent 4 }}
  {{- range $key := list "loadBalancerClass" "loadBalancerSourceRanges" "externalTrafficPolicy" "ipFamilyPolicy" }}
  {{- with get $.Values.service $key }}
  {{- toYaml (dict $key .) | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- if eq (.Values.service.sessionAffinity | default "None") "ClientIP" }}
  sessionAffinity: ClientIP
  sessionAffinityConfig:
    clientIP:
      timeoutSeconds: {{ .Values.service.sessionAffinityTimeoutSeconds | default 10800 | int }}
  {{- end }}
  ports:
    - name: bootstrap
      port: {{ .Values.service.port }}
      targetPort: bootstrap
    {{- range include "ackproxy.brokerPorts" . | fromJsonArray }}
    - name: {{ .name }}
      port: {{ .port }}
      targetPort: {{ .name }}
    {{- end }}
