{{/* The pod template of the Deployment and of the StatefulSet. */}}
{{- define "ackproxy.pod" -}}
{{- $given := list }}
{{- range .Values.extraEnv }}
  {{- $given = append $given .name }}
{{- end -}}
metadata:
  annotations:
    {{- $checksum := include (print $.Template.BasePath "/configmap.yaml") . | sha256sum }}
    {{- toYaml (mergeOverwrite (dict "checksum/config" $checksum) (.Values.podAnnotations | default dict)) | nindent 4 }}
  labels:
    {{- toYaml (mergeOverwrite (include "ackproxy.labels" . | fromYaml) (.Values.podLabels | default dict)) | nindent 4 }}
spec:
  serviceAccountName: {{ include "ackproxy.serviceAccountName" . }}
  automountServiceAccountToken: false
  # Kubernetes would set variables for a Service named ackproxy, and ackproxy would read them as settings
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ include "ackproxy.gracePeriod" . }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  securityContext:
    {{- include "ackproxy.podSecurityContext" . | nindent 4 }}
  containers:
    - name: ackproxy
      image: {{ include "ackproxy.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args:
        - run
        - -c
        - /etc/ackproxy/config.yaml
        {{- range .Values.extraArgs }}
        - {{ quote . }}
        {{- end }}
      env:
        # The image sets these variables, and they override the file. ackproxy ignores empty ones
        {{- range $name := list "ACKPROXY_LISTEN_BOOTSTRAP" "ACKPROXY_ADMIN_LISTEN" }}
        {{- if not (has $name $given) }}
        - name: {{ $name }}
          value: ""
        {{- end }}
        {{- end }}
        {{- if not (or (has "ACKPROXY_AUDIT_DEFAULT_FORMAT" $given) (.Values.config.audit).format (.Values.config.audit).default_format) }}
        - name: ACKPROXY_AUDIT_DEFAULT_FORMAT
          value: envelope
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.extraEnvFrom }}
      envFrom:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      ports:
        - name: bootstrap
          containerPort: {{ include "ackproxy.bootstrapPort" . }}
        - name: admin
          containerPort: {{ include "ackproxy.adminPort" . }}
        {{- range include "ackproxy.brokerPorts" . | fromJsonArray }}
        - name: {{ .name }}
          containerPort: {{ .port }}
        {{- end }}
      startupProbe:
        httpGet: {path: /readyz, port: admin}
        {{- toYaml .Values.startupProbe | nindent 8 }}
      readinessProbe:
        httpGet: {path: /readyz, port: admin}
        {{- toYaml .Values.readinessProbe | nindent 8 }}
      livenessProbe:
        httpGet: {path: /livez, port: admin}
        {{- toYaml .Values.livenessProbe | nindent 8 }}
      {{- with .Values.resources }}
      resources:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: config
          mountPath: /etc/ackproxy
          readOnly: true
        {{- if kindIs "slice" .Values.rules }}
        - name: rules
          mountPath: /etc/ackproxy-rules
          readOnly: true
        {{- end }}
        - name: state
          mountPath: {{ include "ackproxy.stateDir" . | quote }}
        {{- if (.Values.certificate).enabled }}
        - name: certificate
          mountPath: {{ include "ackproxy.certificateDir" . }}
          readOnly: true
        {{- end }}
        {{- range $i, $mount := .Values.secretMounts }}
        - name: secret-{{ $i }}
          mountPath: {{ $mount.path }}
          readOnly: true
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: config
      configMap:
        name: {{ include "ackproxy.fullname" . }}
    {{- if kindIs "slice" .Values.rules }}
    - name: rules
      configMap:
        name: {{ include "ackproxy.fullname" . }}-rules
    {{- end }}
    {{- if not (include "ackproxy.perReplica" .) }}
    - name: state
      {{- if .Values.state.persistence.enabled }}
      persistentVolumeClaim:
        claimName: {{ include "ackproxy.claimName" . }}
      {{- else }}
      emptyDir:
        sizeLimit: {{ get (include "ackproxy.disk" . | fromJson) "sizeLimit" }}
      {{- end }}
    {{- end }}
    {{- if (.Values.certificate).enabled }}
    - name: certificate
      secret:
        secretName: {{ include "ackproxy.fullname" . }}-tls
        defaultMode: 0440
    {{- end }}
    {{- range $i, $mount := .Values.secretMounts }}
    - name: secret-{{ $i }}
      secret:
        secretName: {{ $mount.secret }}
        defaultMode: 0440
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" }}
  {{- with get $.Values $key }}
  {{- toYaml (dict $key .) | nindent 2 }}
  {{- end }}
  {{- end }}
{{- end }}

{{- define "ackproxy.podSecurityContext" -}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- if not .Values.openshift }}
  {{- $_ := merge $context (dict "runAsUser" 1337 "runAsGroup" 1337 "fsGroup" 1337) }}
{{- end }}
{{- range $key, $value := .Values.podSecurityContext }}
  {{- $_ := set $context $key $value }}
{{- end }}
{{- toYaml $context }}
{{- end }}

{{/* Seconds until a stopping pod is killed: the delay, the drain, and the last lines of a Kafka sink. */}}
{{- define "ackproxy.gracePeriod" -}}
{{- $flush := 0 }}
{{- range (.Values.config.audit).sinks }}
  {{- if kindIs "string" . }}
    {{- $flush = max $flush (ternary 5 0 (hasPrefix "kafka:" .)) }}
  {{- else if eq .type "kafka" }}
    {{- $flush = max $flush (include "ackproxy.seconds" (.flush_timeout | default "5s")) }}
  {{- end }}
{{- end }}
{{- add (include "ackproxy.seconds" .Values.config.drain.timeout) (include "ackproxy.seconds" (include "ackproxy.delay" .)) $flush 5 }}
{{- end }}
