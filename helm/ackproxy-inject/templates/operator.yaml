{{- $operator := .Values.operator | default dict }}
{{- if $operator.enabled }}
{{- $live := .Values.live | default dict }}
{{- $audit := .Values.audit | default dict }}
{{- $secret := ($operator.kafkaClient).secret }}
{{- $audience := ($operator.kafkaClient).tokenAudience }}
{{- $others := list (.Values.kafkaClient).secret ($live.kafkaClient).secret $live.secret $audit.secret (.Values.deadLetters).secret }}
{{- range .Values.envFrom }}{{ $others = append $others (.secretRef).name }}{{ end }}
{{- if and $secret (has $secret $others) }}
{{- fail "operator.kafkaClient.secret is also given to the sidecars or the web UI: create a Secret for the operator alone" }}
{{- end }}
{{- if and $operator.secret (has $operator.secret $others) }}
{{- fail "operator.secret is also given to the sidecars or the web UI: create a Secret for the operator alone" }}
{{- end }}
{{- if and $audience (has ($operator.serviceAccountName | default "default") (list "default" $live.serviceAccountName)) }}
{{- fail "operator.kafkaClient.tokenAudience would give the operator's ACLs to other pods: set operator.serviceAccountName to a service account that no other pod uses" }}
{{- end }}
{{- $ca := include "inject.ca" (dict "ca" $operator.ca "optional" true) | fromJson }}
{{- $own := merge (deepCopy ($operator.cluster | default dict)) (and $ca (dict "tls" (dict "ca" $ca.path))) }}
{{- include "inject.checkIdentity" (dict "settings" $own "audience" $audience "at" "operator.kafkaClient") }}
{{- /* Released values may have a username without a Secret, so only operator.secret turns on its checks. */}}
{{- if $operator.secret }}
{{- $own = (include "inject.withSecret" (dict "settings" (dict "cluster" $own) "secret" $operator.secret "dir" "/secrets/operator/" "at" "operator" "cluster" "operator.cluster") | fromJson).cluster }}
{{- end }}
{{- /* The volumes are optional, because a pod that waits for a volume does not say so in its status. The command names what is missing. */}}
{{- $mounts := dict }}
{{- with $ca }}{{ $_ := set $mounts .path (printf "%s %s/%s" .kind $.Release.Namespace .name) }}{{ end }}
{{- range regexFindAll `/secrets/operator/[^"]+` (toJson $own) -1 }}
{{- if not $operator.secret }}{{ fail "operator.cluster needs a password or other files: set operator.secret" }}{{ end }}
{{- $_ := set $mounts . (printf "Secret %s/%s" $.Release.Namespace $operator.secret) }}
{{- end }}
{{- $auditCluster := merge (deepCopy $own) (pick ($live.cluster | default dict) "bootstrap") (pick ($audit.cluster | default dict) "bootstrap") }}
{{- if not (or $secret $auditCluster.bootstrap) }}
{{- fail "operator.enabled needs the brokers: set operator.kafkaClient.secret or operator.cluster.bootstrap" }}
{{- end }}
{{- $topic := $audit.topic | default "ackproxy.audit" }}
{{- /* The commands need the names and the brokers of the DLQ topics, but never the sidecars' credentials. */}}
{{- $dlqValues := (.Values.deadLetters).config | default dict }}
{{- $dlq := pick $dlqValues "topic" "allowed_prefix" "rules" }}
{{- with $dlqValues.clusters }}
{{- $clusters := dict }}
{{- range $name, $cluster := . }}
{{- $_ := set $clusters $name (merge (pick ($cluster | default dict) "bootstrap") (deepCopy $own)) }}
{{- end }}
{{- $_ := set $dlq "clusters" $clusters }}
{{- end }}
{{- if or $dlq ($dlqValues.cluster).bootstrap $mounts }}
{{- $_ := set $dlq "cluster" (merge (pick ($dlqValues.cluster | default dict) "bootstrap") (deepCopy $own)) }}
{{- end }}
{{- $sidecar := (include "inject.sidecar" . | fromYaml).container }}
# "kubectl ackproxy" creates a pod from this template for each command that reads or writes records, and deletes it afterwards.
apiVersion: v1
kind: PodTemplate
metadata:
  name: ackproxy-operator
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "inject.labels" . | nindent 4 }}
template:
  metadata:
    {{- /* Argo CD takes a pod with the release's instance label for a part of the release, and may prune it during a replay. */}}
    {{- $metadata := include "inject.podMetadata" (dict "root" . "name" "ackproxy-operator") | fromYaml }}
    {{- $_ := unset $metadata.labels "app.kubernetes.io/instance" }}
    {{- toYaml $metadata | nindent 4 }}
  spec:
    restartPolicy: Never
    activeDeadlineSeconds: {{ $operator.deadlineSeconds | default 3600 | int64 }}
    {{- include "inject.podSpec" . | nindent 4 }}
    {{- with $operator.serviceAccountName }}
    serviceAccountName: {{ quote . }}
    {{- end }}
    containers:
      - name: operator
        {{- toYaml (pick $sidecar "image" "imagePullPolicy" "envFrom" "securityContext") | nindent 8 }}
        args: [--kubectl-idle]
        resources: {{ toJson ($operator.resources | default dict) }}
        env:
          - name: ACKPROXY_LISTEN_BOOTSTRAP # no proxy runs here, and "validate" would warn of the image's 0.0.0.0
            value: 127.0.0.1:19092
          - name: ACKPROXY_STATE_DIR # exists in the image, so the commands see that this pod has no spool
            value: /var/lib/ackproxy
          - name: ACKPROXY_VALIDATE_FROM
            value: {{ printf "kafka:%s" $topic | quote }}
          - name: ACKPROXY_AUDIT_EXTRA_SINK
            value: {{ dict "type" "kafka" "topic" $topic "cluster" $auditCluster | toJson | quote }}
          {{- with $dlq }}
          - name: ACKPROXY_EXTRA_POLICY
            value: {{ dict "name" "dlq" "builtin" "dlq" "config" . | toJson | quote }}
          {{- end }}
          {{- with $mounts }}
          - name: KUBECTL_ACKPROXY_MOUNTS
            value: {{ toJson . | quote }}
          {{- end }}
          {{- with $ca }}{{ include "inject.caVariables" . | nindent 10 }}{{ end }}
    {{- if not $secret }}
          - name: ACKPROXY_UPSTREAM_BOOTSTRAP
            value: {{ $own.bootstrap | default ($live.source).bootstrap | default $auditCluster.bootstrap | join "," | quote }}
    {{- else }}
          - name: ACKPROXY_KAFKA_CLIENT_PROPERTIES
            value: /secrets/kafka-client/client.properties
          - name: KUBECTL_ACKPROXY_SECRET
            value: {{ printf "%s/%s" .Release.Namespace $secret | quote }}
    {{- end }}
    {{- if or $secret $mounts $audience }}
        volumeMounts:
          {{- if $audience }}
          - {{ include "inject.identityMount" . }}
          {{- end }}
          {{- if $secret }}
          - {name: kafka-client, mountPath: /secrets/kafka-client, readOnly: true}
          {{- end }}
          {{- if $operator.secret }}
          - {name: operator, mountPath: /secrets/operator, readOnly: true}
          {{- end }}
          {{- if $ca }}
          - {name: kafka-ca, mountPath: /secrets/kafka, readOnly: true}
          {{- end }}
    volumes:
      {{- with $audience }}
      - {{ include "inject.identityVolume" . }}
      {{- end }}
      {{- with $secret }}
      - name: kafka-client
        secret: {secretName: {{ quote . }}, optional: true}
      {{- end }}
      {{- with $operator.secret }}
      - name: operator
        secret: {secretName: {{ quote . }}, optional: true}
      {{- end }}
      {{- with $ca }}
      - {{ toJson .volume }}
      {{- end }}
    {{- end }}
{{- end }}
