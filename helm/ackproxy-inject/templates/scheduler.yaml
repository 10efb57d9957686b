{{- $scheduler := .Values.scheduler | default dict }}{{/* --reuse-values brings no new defaults */}}
{{- $dlqValues := (.Values.deadLetters).config | default dict }}
{{- if and (.Values.deadLetters).enabled (include "inject.hasRetry" $dlqValues) (ne (toString $scheduler.enabled) "false") }}
{{- $user := include "inject.privileged" (dict "root" . "at" "scheduler") | fromJson }}
{{- $brokers := $user.cluster.bootstrap | default (and (not $user.properties) ($dlqValues.cluster).bootstrap) }}
{{- if not (or $user.properties $brokers) }}
{{- fail "retry needs a scheduler, which needs the brokers: set scheduler.kafkaClient.secret or scheduler.cluster.bootstrap" }}
{{- end }}
{{- $dlq := merge (include "inject.routing" (dict "root" . "cluster" $user.cluster) | fromJson) (pick $dlqValues "group") }}
{{- $_ := set $dlq "cluster" $user.cluster }}
{{- $_ := set $dlq "create" (ternary $dlqValues.create false (hasKey $dlqValues "create")) }}{{/* Helm has removed a null */}}
{{- $sidecar := (include "inject.sidecar" . | fromYaml).container }}
{{- $resources := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "memory" "512Mi") }}
# Sends failed jobs again when they are due. It keeps nothing, and its replicas elect one that sends.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ackproxy-scheduler
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "inject.labels" . | nindent 4 }}
spec:
  replicas: {{ $scheduler.replicas | default 1 | int64 }}
  selector:
    matchLabels:
      app.kubernetes.io/name: ackproxy-scheduler
      app.kubernetes.io/instance: {{ quote .Release.Name }}
  template:
    metadata:
      {{- include "inject.podMetadata" (dict "root" . "name" "ackproxy-scheduler") | nindent 6 }}
    spec:
      {{- include "inject.podSpec" . | nindent 6 }}
      {{- with $scheduler.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      containers:
        - name: scheduler
          {{- toYaml (pick $sidecar "image" "imagePullPolicy" "envFrom" "securityContext") | nindent 10 }}
          args: [dlq, scheduler]
          resources: {{ toJson (ternary $scheduler.resources $resources (hasKey $scheduler "resources")) }}
          env:
            - name: ACKPROXY_LISTEN_BOOTSTRAP # no proxy runs here, and "validate" would warn of the image's 0.0.0.0
              value: 127.0.0.1:19092
            - name: ACKPROXY_ADMIN_LISTEN # nor can one say which groups are paused
              value: none
            - name: ACKPROXY_EXTRA_POLICY
              value: {{ dict "name" "dlq" "builtin" "dlq" "config" $dlq | toJson | quote }}
            {{- with $brokers }}
            - name: ACKPROXY_UPSTREAM_BOOTSTRAP
              value: {{ join "," . | quote }}
            {{- end }}
            {{- if $user.properties }}
            - name: ACKPROXY_KAFKA_CLIENT_PROPERTIES
              value: /secrets/kafka-client/client.properties
            {{- end }}
            {{- with $user.ca }}{{ include "inject.caVariables" . | nindent 12 }}{{ end }}
            {{- range $sidecar.env }}
            {{- if regexMatch "^ACKPROXY_(LOG_|AUDIT_DELIVERY_LIMIT$)" .name }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
      {{- with include "inject.privilegedVolumes" $user }}{{ trimPrefix "\n" . | nindent 6 }}{{ end }}
{{- end }}
