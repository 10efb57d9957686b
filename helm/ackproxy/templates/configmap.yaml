{{- $policies := list }}
{{- $spoolBytes := get (include "ackproxy.disk" . | fromJson) "spoolBytes" }}
{{- range .Values.config.policies }}
  {{- $policy := . }}
  {{- if eq (.builtin | default (.plugin).stock | default "") "dlq" }}
    {{- $own := .config | default dict }}
    {{- if hasKey $own "true" }}
      {{- /* the key on: Helm's YAML takes it for a truth value */}}
      {{- $own = set (omit $own "true") "on" (get $own "true") }}
    {{- end }}
    {{- if and $spoolBytes (include "ackproxy.spools" .) (not ($own.spool).max_bytes) }}
      {{- $own = set (omit $own "spool") "spool" (merge (dict "max_bytes" $spoolBytes) ($own.spool | default dict)) }}
    {{- end }}
    {{- $policy = set (omit . "config") "config" $own }}
  {{- end }}
  {{- $policies = append $policies $policy }}
{{- end }}
{{- $config := set (deepCopy .Values.config) "policies" $policies }}
{{- if kindIs "slice" .Values.rules }}
  {{- if $config.rules }}
    {{- fail "rules and config.rules are both set: keep one of them" }}
  {{- end }}
  {{- $_ := set $config "rules" "/etc/ackproxy-rules/rules.yaml" }}
{{- end }}

{{- $listen := merge $config.listen (dict "mode" "ports" "bootstrap" (include "ackproxy.listenAt" (dict "root" . "port" (include "ackproxy.bootstrapPort" .)))) }}
{{- if include "ackproxy.domain" . }}
  {{- $_ := unset (unset $listen "advertise") "broker_ports" }}
  {{- $_ := set $listen.sni "port" (include "ackproxy.sniPort" . | int) }}
{{- else }}
  {{- $_ := set $listen "advertise" (include "ackproxy.advertise" .) }}
{{- end }}
{{- if (.Values.certificate).enabled }}
  {{- $dir := include "ackproxy.certificateDir" . }}
  {{- $_ := set $listen "tls" (merge (dict "cert" (print $dir "/tls.crt") "key" (print $dir "/tls.key")) ($listen.tls | default dict)) }}
{{- end }}

{{- $_ := set $config.upstream "nodes" (include "ackproxy.nodes" . | fromJson) }}
{{- $_ := set $config.drain "delay" (include "ackproxy.delay" .) }}
{{- $_ := set $config "state" (set ($config.state | default dict) "dir" (include "ackproxy.stateDir" .)) }}
{{- if not .Values.state.persistence.enabled }}
  {{- /* what is not sent before the pod ends is lost, so ackproxy uses all the time that it has */}}
  {{- $_ := set $config.state "ephemeral" true }}
  {{- $_ := merge $config.drain (dict "grace_period" (print (include "ackproxy.gracePeriod" .) "s")) }}
{{- end }}
{{- $_ := set $config "admin" (merge ($config.admin | default dict) (dict "listen" (include "ackproxy.listenAt" (dict "root" . "port" (include "ackproxy.adminPort" .))))) }}
{{- if kindIs "bool" (($config.audit).journal).intents }}
  {{- /* the value off: Helm's YAML takes it for a truth value */}}
  {{- $_ := set $config.audit.journal "intents" "off" }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ackproxy.metadata" . | nindent 2 }}
data:
  config.yaml: |
    {{- toYaml $config | nindent 4 }}
