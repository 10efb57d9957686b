{{/* The Kafka sink as JSON. It takes a dict with topic, cluster, secret, and at: the name of the value, for messages. */}}
{{- define "inject.sink" -}}
{{- $cluster := deepCopy (.cluster | default dict) }}
{{- if and .secret (dig "sasl" "username" "" $cluster) }}
{{- $cluster = merge $cluster (dict "sasl" (dict "password_file" "/secrets/audit/password")) }}
{{- end }}
{{- $reads := contains "/secrets/audit/" (toJson $cluster) }}
{{- if and .secret (not $reads) }}
{{- fail (printf "%[1]s.secret is not used: set mechanism and username in %[1]s.cluster.sasl, or name its files in /secrets/audit" .at) }}
{{- else if and (not .secret) (or $reads (and (dig "sasl" "username" "" $cluster) (not (dig "sasl" "password_file" "" $cluster)))) }}
{{- fail (printf "%[1]s.cluster needs a password or other files: set %[1]s.secret" .at) }}
{{- end }}
{{- toJson (merge (dict "type" "kafka" "topic" .topic "cluster" $cluster) (pick . "create")) }}
{{- end }}

{{/* The settings that the chart adds to those of the user, as YAML. */}}
{{- define "inject.ownSettings" -}}
state.dir: /var/lib/ackproxy
state.ephemeral: true
{{- with .Values.audit }}
{{- if .topic }}
audit.extra_sink: {{ include "inject.sink" (merge (dict "at" "audit") .) | quote }}
{{- else if or .secret .cluster }}
{{- fail "audit.topic is missing: set it to ackproxy.audit" }}
{{- end }}
{{- end }}
{{- end }}

{{/* stateSize, but at least what the audit journal needs by default. Kubernetes evicts a pod that exceeds the limit. */}}
{{- define "inject.stateSize" -}}
{{- $size := .Values.stateSize }}
{{- $unit := get (dict "" 1 "k" 1e3 "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12) (regexFind "[kKMGT]" $size) }}
{{- if lt (mulf (regexFind "[0-9.]+" $size) $unit) 40e6 }}40Mi{{ else }}{{ $size }}{{ end }}
{{- end }}
