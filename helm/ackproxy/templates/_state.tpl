{{/* The release's Deployment or StatefulSet before an upgrade, as JSON with kind, replicas and claim. It is {} without a cluster. */}}
{{- define "ackproxy.live" -}}
{{- $live := dict }}
{{- $name := include "ackproxy.fullname" . }}
{{- if .Release.IsUpgrade }}
  {{- with or (lookup "apps/v1" "Deployment" .Release.Namespace $name) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
    {{- $live = dict "kind" .kind "replicas" .spec.replicas }}
    {{- range .spec.template.spec.volumes }}
      {{- if eq .name "state" }}
        {{- $_ := set $live "claim" (.persistentVolumeClaim).claimName }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $live }}
{{- end }}

{{/* Not empty if each replica has a claim of its own. Scaling down to one replica keeps that, or the last pod would lose its volume. */}}
{{- define "ackproxy.perReplica" -}}
{{- with .Values.state.persistence }}
  {{- if not .enabled }}
  {{- else if kindIs "bool" .perReplica }}
    {{- ternary "true" "" .perReplica }}
  {{- else if gt (int $.Values.replicaCount) 1 -}}
    true
  {{- else if and (not .existingClaim) (eq (get (include "ackproxy.live" $ | fromJson) "kind") "StatefulSet") -}}
    true
  {{- end }}
{{- end }}
{{- end }}

{{/* The claims that lose their pod if a StatefulSet shrinks, comes or goes, as a JSON array. */}}
{{- define "ackproxy.claimsLeftBehind" -}}
{{- $live := include "ackproxy.live" . | fromJson }}
{{- $perReplica := include "ackproxy.perReplica" . }}
{{- $claims := list }}
{{- if eq (get $live "kind") "StatefulSet" }}
  {{- range untilStep (ternary 0 (int .Values.replicaCount) (not $perReplica)) (int $live.replicas) 1 }}
    {{- $claims = append $claims (printf "state-%s-%d" (include "ackproxy.fullname" $) .) }}
  {{- end }}
{{- else if and $perReplica $live.claim }}
  {{- $claims = list $live.claim }}
{{- end }}
{{- toJson $claims }}
{{- end }}

{{/* Not empty if a policy keeps dead letters in a spool. */}}
{{- define "ackproxy.spools" -}}
{{- if and (eq (.builtin | default (.plugin).stock | default "") "dlq") (has "spool" ((.config).on_failure | default (list "spool"))) -}}
true
{{- end }}
{{- end }}

{{/*
The room in the emptyDir, as JSON with sizeLimit and spoolBytes. Kubernetes evicts a pod that exceeds a limit, and that deletes
the spools. So without a limit of the user, sizeLimit has room for all of them. With one, spoolBytes is the max_bytes of each
spool that has none: together they get half of what the journal and the other spools leave.
*/}}
{{- define "ackproxy.disk" -}}
{{- $sized := 0.0 }}
{{- $unsized := 0 }}
{{- range .Values.config.policies }}
  {{- if not (include "ackproxy.spools" .) }}
  {{- else if ((.config).spool).max_bytes }}
    {{- $sized = addf $sized (include "ackproxy.mebibytes" .config.spool.max_bytes) }}
  {{- else }}
    {{- $unsized = add1 $unsized }}
  {{- end }}
{{- end }}
{{- $disk := dict "sizeLimit" (.Values.state.sizeLimit | default (printf "%dMi" (add 64 (ceil $sized) (mul 1024 $unsized)))) }}
{{- $limits := compact (list .Values.state.sizeLimit (get ((.Values.resources).limits | default dict) "ephemeral-storage")) }}
{{- if and $limits $unsized (not .Values.state.persistence.enabled) }}
  {{- $journal := include "ackproxy.mebibytes" (((.Values.config.audit).journal).max_bytes | default "32MiB") }}
  {{- $each := 1024 }}
  {{- range $limits }}
    {{- $each = min $each (divf (subf (include "ackproxy.mebibytes" .) $journal $sized) 2 $unsized | floor) }}
  {{- end }}
  {{- $_ := set $disk "spoolBytes" (printf "%dMiB" (max 1 $each)) }}
{{- end }}
{{- toJson $disk }}
{{- end }}

{{- define "ackproxy.checkState" -}}
{{- $perReplica := include "ackproxy.perReplica" . }}
{{- with .Values.state.persistence }}
  {{- if or (and $perReplica .existingClaim) (and .enabled (not $perReplica) (gt (int $.Values.replicaCount) 1)) }}
    {{- fail "state.persistence: replicas cannot share a volume; remove existingClaim and set perReplica to true, or keep a single replica" }}
  {{- end }}
  {{- $left := include "ackproxy.claimsLeftBehind" $ | fromJsonArray }}
  {{- range $left }}
    {{- if not (has . ($.Values.state.persistence.drainedClaims | default list)) }}
      {{- fail (printf "state.persistence: no pod would use the claim %s, which can hold the only copy of dead letters. Check that none wait (\"Scale down\" in the chart's README), then add --set 'state.persistence.drainedClaims={%s}'" . (join "," $left)) }}
    {{- end }}
  {{- end }}
  {{- $journal := (($.Values.config.audit).journal).max_bytes }}
  {{- if and $journal (not .enabled) (ge (include "ackproxy.mebibytes" $journal | float64) (include "ackproxy.mebibytes" (get (include "ackproxy.disk" $ | fromJson) "sizeLimit") | float64)) }}
    {{- fail "state.sizeLimit: must be above config.audit.journal.max_bytes, or Kubernetes evicts the pod" }}
  {{- end }}
{{- end }}
{{- if and $perReplica (gt (len (include "ackproxy.fullname" .)) 52) }}
  {{- fail "fullnameOverride: a StatefulSet can create no pods if its name has more than 52 characters" }}
{{- end }}
{{- end }}

{{/* The spec of a claim, from state.persistence. */}}
{{- define "ackproxy.claimSpec" -}}
accessModes:
  {{- toYaml .accessModes | nindent 2 }}
{{- with .storageClassName }}
storageClassName: {{ . }}
{{- end }}
resources:
  requests:
    storage: {{ .size }}
{{- end }}
