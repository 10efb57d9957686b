{{- if and (.Values.tlsRoute).enabled (include "ackproxy.domain" .) }}
{{- if not .Values.tlsRoute.parentRefs }}
  {{- fail "tlsRoute.parentRefs: name a Gateway, for example [{name: public}]" }}
{{- end }}
apiVersion: {{ .Values.tlsRoute.apiVersion | default "gateway.networking.k8s.io/v1" }}
kind: TLSRoute
metadata:
  {{- include "ackproxy.metadata" . | nindent 2 }}
spec:
  parentRefs:
    {{- toYaml .Values.tlsRoute.parentRefs | nindent 4 }}
  hostnames: [{{ include "ackproxy.serverName" . | quote }}]
  rules:
    - backendRefs:
        - name: {{ include "ackproxy.fullname" . }}
          port: {{ .Values.service.port }}
{{- end }}
