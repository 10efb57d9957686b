{{/* The operator, the scheduler and the page for dead letters have Kafka users that no other pod may have. Their values have the same keys. */}}

{{/*
Checks the values of one of them, and returns its connection as JSON: at, cluster, ca, secret, properties (the Secret of kafkaClient),
audience, and files (where each file of cluster comes from). It takes a dict with root, and at: the name of the value.
*/}}
{{- define "inject.privileged" -}}
{{- $at := .at }}
{{- $all := .root.Values }}
{{- $namespace := .root.Release.Namespace }}
{{- $values := get $all $at | default dict }}
{{- $live := $all.live | default dict }}
{{- $properties := ($values.kafkaClient).secret }}
{{- $audience := ($values.kafkaClient).tokenAudience }}
{{- $others := list ($all.kafkaClient).secret ($live.kafkaClient).secret $live.secret ($all.audit).secret ($all.deadLetters).secret }}
{{- range $all.envFrom }}{{ $others = append $others (.secretRef).name }}{{ end }}
{{- $peers := omit (pick $all "operator" "scheduler" "deadLetterPage") $at }}
{{- $otherAccounts := list "default" $live.serviceAccountName }}
{{- range $peers }}{{ $otherAccounts = append $otherAccounts (.).serviceAccountName }}{{ end }}
{{- range $key, $secret := dict "kafkaClient.secret" $properties "secret" $values.secret "login.secret" ($values.login).secret }}
{{- if and $secret (has $secret $others) }}
{{- fail (printf "%s.%s is also given to the sidecars or the web UI: create a Secret for the %s alone" $at $key $at) }}
{{- end }}
{{- range $peerAt, $peer := $peers }}
{{- if and $secret (has $secret (list (($peer).kafkaClient).secret ($peer).secret)) }}
{{- fail (printf "%s.%s is also given to the %s: create a Secret for the %s alone" $at $key $peerAt $at) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and $audience (has ($values.serviceAccountName | default "default") $otherAccounts) }}
{{- fail (printf "%s.kafkaClient.tokenAudience would give the %s's ACLs to other pods: set %s.serviceAccountName to a service account that no other pod uses" $at $at $at) }}
{{- end }}
{{- $ca := include "inject.ca" (dict "ca" $values.ca "optional" true) | fromJson }}
{{- $cluster := merge (deepCopy ($values.cluster | default dict)) (and $ca (dict "tls" (dict "ca" $ca.path))) }}
{{- include "inject.checkIdentity" (dict "settings" $cluster "audience" $audience "at" (print $at ".kafkaClient")) }}
{{- $dir := printf "/secrets/%s/" $at }}
{{- /* Released values may have a username without a Secret, so only the Secret turns on its checks. */}}
{{- if or $values.secret (ne $at "operator") }}
{{- $cluster = (include "inject.withSecret" (dict "settings" (dict "cluster" $cluster) "secret" $values.secret "dir" $dir "at" $at "cluster" (print $at ".cluster")) | fromJson).cluster }}
{{- end }}
{{- $files := dict }}
{{- with $ca }}{{ $_ := set $files .path (printf "%s %s/%s" .kind $namespace .name) }}{{ end }}
{{- range regexFindAll (print $dir `[^"]+`) (toJson $cluster) -1 }}
{{- if not $values.secret }}{{ fail (printf "%s.cluster needs a password or other files: set %s.secret" $at $at) }}{{ end }}
{{- $_ := set $files . (printf "Secret %s/%s" $namespace $values.secret) }}
{{- end }}
{{- toJson (dict "at" $at "cluster" $cluster "ca" $ca "secret" $values.secret "properties" $properties "audience" $audience "files" $files) }}
{{- end }}

{{/*
The volumeMounts of a container and the volumes of its pod, for a result of inject.privileged. The volumes are optional, because a pod that waits for a
volume does not say so in its status. The command names what is missing.
*/}}
{{- define "inject.privilegedVolumes" -}}
{{- if or .properties .files .audience }}
    volumeMounts:
      {{- if .audience }}
      - {{ include "inject.identityMount" . }}
      {{- end }}
      {{- if .properties }}
      - {name: kafka-client, mountPath: /secrets/kafka-client, readOnly: true}
      {{- end }}
      {{- if .secret }}
      - {name: {{ lower .at }}, mountPath: /secrets/{{ .at }}, readOnly: true}
      {{- end }}
      {{- if .ca }}
      - {name: kafka-ca, mountPath: /secrets/kafka, readOnly: true}
      {{- end }}
volumes:
  {{- with .audience }}
  - {{ include "inject.identityVolume" . }}
  {{- end }}
  {{- with .properties }}
  - name: kafka-client
    secret: {secretName: {{ quote . }}, optional: true}
  {{- end }}
  {{- if .secret }}
  - name: {{ lower .at }}
    secret: {secretName: {{ quote .secret }}, optional: true}
  {{- end }}
  {{- with .ca }}
  - {{ toJson .volume }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
The routing of deadLetters.config as JSON, with the names and the brokers of the DLQ topics, but never the sidecars' credentials. It takes a dict with
root, and cluster: the connection that replaces theirs.
*/}}
{{- define "inject.routing" -}}
{{- $values := (.root.Values.deadLetters).config | default dict }}
{{- $routing := pick $values "topic" "allowed_prefix" "rules" "retry" }}
{{- with $values.clusters }}
{{- $clusters := dict }}
{{- range $name, $cluster := . }}
{{- $_ := set $clusters $name (merge (pick ($cluster | default dict) "bootstrap") (deepCopy $.cluster)) }}
{{- end }}
{{- $_ := set $routing "clusters" $clusters }}
{{- end }}
{{- toJson $routing }}
{{- end }}

{{/* The settings of the dlq policy for a pod that views and replays dead letters, as JSON. It takes a dict with root, and user: a result of inject.privileged. */}}
{{- define "inject.operatorPolicy" -}}
{{- $dlqValues := (.root.Values.deadLetters).config | default dict }}
{{- $dlq := include "inject.routing" (dict "root" .root "cluster" .user.cluster) | fromJson }}
{{- /* The operator's cluster may be that of the audit topic alone. */}}
{{- $hasOwnLogin := and (ne .user.at "operator") (or (hasKey .user.cluster "tls") .user.cluster.sasl) }}
{{- if or $dlq ($dlqValues.cluster).bootstrap .user.files $hasOwnLogin }}
{{- $_ := set $dlq "cluster" (merge (pick ($dlqValues.cluster | default dict) "bootstrap") (deepCopy .user.cluster)) }}
{{- end }}
{{- /* Retries stay in one cluster, whatever the upstream of this pod is. */}}
{{- if and (include "inject.hasRetry" $dlq) ($dlq.cluster).bootstrap }}
{{- $_ := set $dlq "source" $dlq.cluster }}
{{- end }}
{{- toJson $dlq }}
{{- end }}

{{/* Not empty if the settings of a dlq policy have retry, for all jobs or in a rule. */}}
{{- define "inject.hasRetry" -}}
{{- range append (.rules | default list) . }}{{ if kindIs "map" (.).retry }}true{{ end }}{{ end }}
{{- end }}
