{{- $operator := .Values.operator | default dict }}
{{- if $operator.enabled }}
{{- $live := .Values.live | default dict }}
{{- $audit := .Values.audit | default dict }}
{{- $secret := ($operator.kafkaClient).secret }}
{{- $others := list (.Values.kafkaClient).secret ($live.kafkaClient).secret $live.secret $audit.secret (.Values.deadLetters).secret }}
{{- range .Values.envFrom }}{{ $others = append $others (.secretRef).name }}{{ end }}
{{- if and $secret (has $secret $others) }}
{{- fail "operator.kafkaClient.secret is also given to the sidecars or the web UI: create a Secret for the operator alone" }}
{{- end }}
{{- $own := $operator.cluster | default dict }}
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
{{- if or $dlq ($dlqValues.cluster).bootstrap }}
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
    {{- include "inject.podMetadata" (dict "root" . "name" "ackproxy-operator") | nindent 4 }}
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
          - name: ACKPROXY_VALIDATE_FROM
            value: {{ printf "kafka:%s" $topic | quote }}
          - name: ACKPROXY_AUDIT_EXTRA_SINK
            value: {{ dict "type" "kafka" "topic" $topic "cluster" $auditCluster | toJson | quote }}
          {{- with $dlq }}
          - name: ACKPROXY_EXTRA_POLICY
            value: {{ dict "name" "dlq" "builtin" "dlq" "config" . | toJson | quote }}
          {{- end }}
    {{- if not $secret }}
          - name: ACKPROXY_UPSTREAM_BOOTSTRAP
            value: {{ $own.bootstrap | default ($live.source).bootstrap | default $auditCluster.bootstrap | join "," | quote }}
    {{- else }}
          - name: ACKPROXY_KAFKA_CLIENT_PROPERTIES
            value: /secrets/kafka-client/client.properties
          - name: KUBECTL_ACKPROXY_SECRET
            value: {{ printf "%s/%s" .Release.Namespace $secret | quote }}
        volumeMounts:
          - {name: kafka-client, mountPath: /secrets/kafka-client, readOnly: true}
    volumes:
      - name: kafka-client
        secret: {secretName: {{ quote $secret }}, optional: true}
    {{- end }}
{{- end }}
