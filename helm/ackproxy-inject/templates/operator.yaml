{{- $operator := .Values.operator | default dict }}
{{- if $operator.enabled }}
{{- $live := .Values.live | default dict }}
{{- $audit := .Values.audit | default dict }}
{{- $user := include "inject.privileged" (dict "root" . "at" "operator") | fromJson }}
{{- $secret := $user.properties }}
{{- $own := $user.cluster }}
{{- $auditCluster := merge (deepCopy $own) (pick ($live.cluster | default dict) "bootstrap") (pick ($audit.cluster | default dict) "bootstrap") }}
{{- if not (or $secret $auditCluster.bootstrap) }}
{{- fail "operator.enabled needs the brokers: set operator.kafkaClient.secret or operator.cluster.bootstrap" }}
{{- end }}
{{- $topic := $audit.topic | default "ackproxy.audit" }}
{{- $dlq := include "inject.operatorPolicy" (dict "root" . "user" $user) | fromJson }}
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
          {{- with $user.files }}
          - name: KUBECTL_ACKPROXY_MOUNTS
            value: {{ toJson . | quote }}
          {{- end }}
          {{- with $user.ca }}{{ include "inject.caVariables" . | nindent 10 }}{{ end }}
    {{- if not $secret }}
          - name: ACKPROXY_UPSTREAM_BOOTSTRAP
            value: {{ $own.bootstrap | default ($live.source).bootstrap | default $auditCluster.bootstrap | join "," | quote }}
    {{- else }}
          - name: ACKPROXY_KAFKA_CLIENT_PROPERTIES
            value: /secrets/kafka-client/client.properties
          - name: KUBECTL_ACKPROXY_SECRET
            value: {{ printf "%s/%s" .Release.Namespace $secret | quote }}
    {{- end }}
    {{- with include "inject.privilegedVolumes" $user }}{{ trimPrefix "\n" . | nindent 4 }}{{ end }}
{{- end }}
