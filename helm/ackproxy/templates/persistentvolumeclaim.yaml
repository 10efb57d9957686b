{{- with .Values.state.persistence }}
{{- if and .enabled (not .existingClaim) (not (include "ackproxy.perReplica" $)) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "ackproxy.metadata" $ | nindent 2 }}
  {{- with merge (dict) .annotations (ternary (dict "helm.sh/resource-policy" "keep") (dict) .keep) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "ackproxy.claimSpec" . | nindent 2 }}
{{- end }}
{{- end }}
