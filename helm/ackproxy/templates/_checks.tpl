{{/* Checks what the schema cannot check, and fails with an explanation. brokerPorts checks the ports. */}}
{{- define "ackproxy.check" -}}
{{- include "ackproxy.checkEnabled" . }}
{{- include "ackproxy.checkKeys" . }}
{{- include "ackproxy.checkObjects" . }}
{{- include "ackproxy.checkMode" . }}
{{- include "ackproxy.checkState" . }}
{{- if not .Values.config.upstream.bootstrap }}
  {{- fail "config.upstream.bootstrap: set the address of Kafka, for example --set 'config.upstream.bootstrap={kafka:9092}'" }}
{{- end }}
{{- range $key, $address := dict "listen.bootstrap" .Values.config.listen.bootstrap "admin.listen" (.Values.config.admin).listen }}
  {{- if and $address (not (regexMatch `^(|0\.0\.0\.0|\[::\]|\[?\$\{.+\}\]?):[1-9][0-9]*$` $address)) }}
    {{- fail (printf "config.%s: the Service and the probes cannot reach %s; write :PORT, or leave it out" $key $address) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Helm passes on the value by which a parent chart switches this chart. If that has worked, no template sees false. */}}
{{- define "ackproxy.checkEnabled" -}}
{{- if eq (toString .Values.enabled) "false" }}
  {{- fail (printf "enabled: false switches nothing off here. In a parent chart, add \"condition: %s.enabled\" to the dependency in Chart.yaml; otherwise remove the value" .Chart.Name) }}
{{- end }}
{{- end }}

{{- define "ackproxy.checkMode" -}}
{{- $cert := (.Values.config.listen.tls).cert }}
{{- if and $cert (.Values.certificate).enabled }}
  {{- fail "certificate.enabled: config.listen.tls.cert names another certificate; set only one of them" }}
{{- end }}
{{- if include "ackproxy.domain" . }}
  {{- if or (.Values.config.listen.tls).optional (not (or $cert (.Values.certificate).enabled)) }}
    {{- fail "config.listen.mode: sni needs TLS with all clients; set certificate.enabled, or config.listen.tls without optional" }}
  {{- end }}
{{- else if (.Values.tlsRoute).enabled }}
  {{- fail "tlsRoute.enabled: a route has only one port; set config.listen.mode to sni" }}
{{- else if not .Values.brokers.ids }}
  {{- fail "brokers.ids: list the ids of all brokers, for example --set 'brokers.ids={0,1,2}'" }}
{{- else if gt (int .Values.replicaCount) 1 }}
  {{- with include "ackproxy.unknownNodes" . }}
    {{- fail (printf "replicaCount: several replicas need the address of every broker, and those of the brokers %s are missing. Set config.upstream.host_pattern, for example to kafka-{id}.kafka:9092, or config.upstream.nodes" .) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Fails if a list contains a name or path twice. Helm 4 would only say "duplicate entries", and not where. */}}
{{- define "ackproxy.checkKeys" -}}
{{- $names := dict "extraEnv" list "imagePullSecrets" list "extraVolumes" (list "config" "state") }}
{{- $paths := list "/etc/ackproxy" (include "ackproxy.stateDir" .) }}
{{- if (.Values.certificate).enabled }}
  {{- $_ := set $names "extraVolumes" (append $names.extraVolumes "certificate") }}
  {{- $paths = append $paths (include "ackproxy.certificateDir" .) }}
{{- end }}
{{- range $i, $mount := .Values.secretMounts }}
  {{- $_ := set $names "extraVolumes" (append $names.extraVolumes (print "secret-" $i)) }}
{{- end }}
{{- range $list, $taken := $names }}
  {{- range get $.Values $list }}
    {{- $taken = append $taken .name }}
  {{- end }}
  {{- include "ackproxy.once" (dict "list" $list "keys" $taken) }}
{{- end }}
{{- range .Values.secretMounts }}
  {{- $paths = append $paths (clean .path) }}
{{- end }}
{{- range .Values.extraVolumeMounts }}
  {{- $paths = append $paths (clean .mountPath) }}
{{- end }}
{{- include "ackproxy.once" (dict "list" "secretMounts, extraVolumeMounts" "keys" $paths) }}
{{- end }}

{{- define "ackproxy.once" -}}
{{- range $i, $key := .keys }}
  {{- if has $key (slice $.keys 0 $i) }}
    {{- fail (printf "%s: %s is listed twice" $.list $key) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Fails if the API server would refuse a name or a limit. */}}
{{- define "ackproxy.checkObjects" -}}
{{- $name := include "ackproxy.fullname" . }}
{{- if not (regexMatch "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$" $name) }}
  {{- fail (printf "fullnameOverride: %s cannot be the name of a Service; use only a to z, 0 to 9 and -" $name) }}
{{- end }}
{{- $resources := .Values.resources | default dict }}
{{- range $what, $limit := $resources.limits }}
  {{- $request := get ($resources.requests | default dict) $what }}
  {{- if and $request $limit (lt (include "ackproxy.mebibytes" $limit | float64) (include "ackproxy.mebibytes" $request | float64)) }}
    {{- fail (printf "resources.limits.%s: %v is below the request of %v" $what $limit $request) }}
  {{- end }}
{{- end }}
{{- end }}
