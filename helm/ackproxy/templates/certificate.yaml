{{- if (.Values.certificate).enabled }}
{{- $_ := required "certificate.issuerRef.name: name an issuer of cert-manager" (.Values.certificate.issuerRef).name }}
{{- $name := include "ackproxy.serverName" . }}
{{- $names := .Values.certificate.extraDnsNames | default list }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "ackproxy.metadata" . | nindent 2 }}
spec:
  secretName: {{ include "ackproxy.fullname" . }}-tls
  {{- if regexMatch "^[0-9.]+$|:" $name }}
  ipAddresses: [{{ quote $name }}]
  {{- else }}
  {{- $names = prepend $names $name }}
  {{- end }}
  dnsNames: {{ uniq $names | toJson }}
  {{- /* Java refuses a certificate whose issuer has no name, and a self-signed one has its subject there. A common name has at most 64 bytes, and ACME needs it among the other names */}}
  {{- $short := list }}
  {{- range prepend $names $name }}
  {{- if le (len .) 64 }}{{ $short = append $short . }}{{ end }}
  {{- end }}
  {{- if $short }}
  commonName: {{ first $short | quote }}
  {{- else }}
  subject: {organizations: [ackproxy]}
  {{- end }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth]
  issuerRef:
    {{- toYaml .Values.certificate.issuerRef | nindent 4 }}
{{- end }}
