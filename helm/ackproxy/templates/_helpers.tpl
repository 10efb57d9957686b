{{/* Ports inside the pod. Clients use the ports of the Service. */}}
{{- define "ackproxy.bootstrapPort" -}}{{ .Values.config.listen.bootstrap | default ":19092" | regexFind "[0-9]+$" }}{{- end }}
{{- define "ackproxy.adminPort" -}}{{ (.Values.config.admin).listen | default ":9464" | regexFind "[0-9]+$" }}{{- end }}

{{- define "ackproxy.stateDir" -}}{{ (.Values.config.state).dir | default "/var/lib/ackproxy" | clean }}{{- end }}
{{- define "ackproxy.certificateDir" -}}/secrets/certificate{{- end }}

{{/* The domain in the mode sni, otherwise empty. */}}
{{- define "ackproxy.domain" -}}
{{- if eq (.Values.config.listen.mode | default "") "sni" }}
{{- (.Values.config.listen.sni).domain | required "config.listen.sni.domain: the mode sni needs it, for example kafka.example.com" | lower | trimAll "*." }}
{{- end }}
{{- end }}

{{/* The port that clients are told in the mode sni. */}}
{{- define "ackproxy.sniPort" -}}
{{- .Values.config.listen.sni.port | default (ternary .Values.service.port 443 (not (.Values.tlsRoute).enabled)) | int }}
{{- end }}

{{/* The name that the certificate for clients needs. */}}
{{- define "ackproxy.serverName" -}}
{{- with include "ackproxy.domain" . }}*.{{ . }}{{ else }}{{ include "ackproxy.advertise" . }}{{ end }}
{{- end }}

{{- define "ackproxy.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- define "ackproxy.fullname" -}}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride | trunc 63 | trimSuffix "-" }}
{{- else if contains (include "ackproxy.name" .) .Release.Name }}
{{- .Release.Name | trunc 63 | trimSuffix "-" }}
{{- else }}
{{- printf "%s-%s" .Release.Name (include "ackproxy.name" .) | trunc 63 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{- define "ackproxy.serviceAccountName" -}}
{{- .Values.serviceAccount.name | default (ternary (include "ackproxy.fullname" .) "default" .Values.serviceAccount.create) }}
{{- end }}

{{- define "ackproxy.claimName" -}}
{{- .Values.state.persistence.existingClaim | default (include "ackproxy.fullname" .) }}
{{- end }}

{{- define "ackproxy.selectorLabels" -}}
app.kubernetes.io/name: {{ include "ackproxy.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
app.kubernetes.io/component: gateway
{{- end }}

{{- define "ackproxy.labels" -}}
{{- $own := include "ackproxy.selectorLabels" . | fromYaml }}
{{- $_ := set $own "app.kubernetes.io/version" .Chart.AppVersion }}
{{- $_ := set $own "app.kubernetes.io/managed-by" .Release.Service }}
{{- $_ := set $own "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-") }}
{{- /* Merged, because server-side apply refuses a key that is written twice. */}}
{{- toYaml (mergeOverwrite $own (.Values.commonLabels | default dict)) }}
{{- end }}

{{/* The content of "metadata:" of an object: name, namespace and labels. */}}
{{- define "ackproxy.metadata" -}}
name: {{ include "ackproxy.fullname" . }}
namespace: {{ .Release.Namespace }}
labels:
  {{- include "ackproxy.labels" . | nindent 2 }}
{{- end }}

{{- define "ackproxy.image" -}}
{{- with .Values.image }}
{{- if .digest }}{{ .repository }}@{{ .digest }}{{ else }}{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end }}
{{- end }}

{{/* The host that clients connect to. */}}
{{- define "ackproxy.advertise" -}}
{{- .Values.config.listen.advertise | default (printf "%s.%s.svc" (include "ackproxy.fullname" .) .Release.Namespace) }}
{{- end }}

{{/* The address to listen on, host:port, for the port .port. */}}
{{- define "ackproxy.listenAt" -}}
{{- $host := .root.Values.bindAddress }}
{{- ternary (printf "[%s]" $host) $host (contains ":" $host) }}:{{ .port }}
{{- end }}

{{/* The address of each broker, as a JSON object by id: from config.upstream.nodes, and for other brokers.ids from host_pattern. ackproxy opens the ports of
     these brokers when it starts. With host_pattern alone it would open a port only after an answer has named the broker. */}}
{{- define "ackproxy.nodes" -}}
{{- $nodes := dict }}
{{- range $id, $address := .Values.config.upstream.nodes }}
  {{- $_ := set $nodes (toString $id) $address }}
{{- end }}
{{- with .Values.config.upstream.host_pattern }}
  {{- range $.Values.brokers.ids }}
    {{- $id := int . | toString }}
    {{- if not (hasKey $nodes $id) }}
      {{- $_ := set $nodes $id (replace "{id}" $id $.Values.config.upstream.host_pattern) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $nodes }}
{{- end }}

{{/* The brokers.ids without a known address, separated by commas. */}}
{{- define "ackproxy.unknownNodes" -}}
{{- $nodes := include "ackproxy.nodes" . | fromJson }}
{{- $unknown := list }}
{{- range .Values.brokers.ids }}
  {{- if not (hasKey $nodes (int . | toString)) }}
    {{- $unknown = append $unknown (int .) }}
  {{- end }}
{{- end }}
{{- join ", " $unknown }}
{{- end }}

{{/* Not empty if the disruption budget blocks every eviction, so that nodes cannot be drained. */}}
{{- define "ackproxy.undrainable" -}}
{{- $replicas := int .Values.replicaCount }}
{{- with .Values.podDisruptionBudget }}
{{- $least := toString .minAvailable }}
{{- if hasSuffix "%" $least }}
  {{- $least = divf (mulf (trimSuffix "%" $least) $replicas) 100 | ceil | toString }}
{{- end }}
{{- if and .enabled $replicas (ternary (has (toString .maxUnavailable) (list "0" "0%")) (ge (int $least) $replicas) (eq $least "")) -}}
true
{{- end }}
{{- end }}
{{- end }}

{{/* Converts a size or quantity (65536, 64MiB, 512Mi, 1G, 100m) to MiB. */}}
{{- define "ackproxy.mebibytes" -}}
{{- $unit := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $size := ternary . (printf "%f" (float64 .)) (kindIs "string" .) }}
{{- divf (mulf (regexFind "^[0-9.]+" $size) (get $unit (regexFind "[mkKMGT]i?" $size) | default 1)) 1048576 }}
{{- end }}

{{/* The broker ports as a JSON array of {"id":…,"name":…,"port":…}, in the order of brokers.ids; none in the mode sni. Fails if two listeners would share a port. */}}
{{- define "ackproxy.brokerPorts" -}}
{{- $ports := list }}
{{- $taken := dict (include "ackproxy.bootstrapPort" .) "the bootstrap listener" (include "ackproxy.adminPort" .) "the admin listener" }}
{{- $_ := set $taken (int .Values.service.port | toString) "service.port" }}
{{- range ternary .Values.brokers.ids list (not (include "ackproxy.domain" .)) }}
  {{- $id := int . | toString }}
  {{- $port := get ($.Values.config.listen.broker_ports.nodes | default dict) $id | default (add $.Values.config.listen.broker_ports.base .) | int }}
  {{- if gt $port 65535 }}
    {{- fail (printf "brokers.ids: broker %v would get the port %v; choose a lower config.listen.broker_ports.base, or give it a port in config.listen.broker_ports.nodes" $id $port) }}
  {{- end }}
  {{- with get $taken (toString $port) }}
    {{- fail (printf "brokers.ids: port %v is already the port of %s; choose another config.listen.broker_ports.base, or set config.listen.broker_ports.nodes" $port .) }}
  {{- end }}
  {{- /* the name of a port has at most 15 characters */}}
  {{- $ports = append $ports (dict "id" $id "name" (print (ternary "b-" "broker-" (gt (len $id) 8)) $id) "port" $port) }}
  {{- $_ := set $taken (toString $port) (printf "node %v" $id) }}
{{- end }}
{{- toJson $ports }}
{{- end }}

{{/* How long a stopping pod still accepts new clients. A single pod with a volume has no successor to wait for. */}}
{{- define "ackproxy.delay" -}}
{{- .Values.config.drain.delay | default (ternary "0s" "5s" (and .Values.state.persistence.enabled (le (int .Values.replicaCount) 1))) }}
{{- end }}

{{/* Converts a duration such as 1m30s to seconds, rounded up. */}}
{{- define "ackproxy.seconds" -}}
{{- $unit := dict "ms" 0.001 "s" 1.0 "m" 60.0 "h" 3600.0 "d" 86400.0 }}
{{- $sum := 0.0 }}
{{- range regexFindAll "[0-9.]+(ms|s|m|h|d)" . -1 }}
  {{- $sum = addf $sum (mulf (regexFind "[0-9.]+" .) (get $unit (regexFind "[a-z]+" .))) }}
{{- end }}
{{- ceil $sum | int }}
{{- end }}
