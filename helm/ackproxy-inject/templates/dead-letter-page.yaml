{{- $page := .Values.deadLetterPage | default dict }}{{/* --reuse-values brings no new defaults */}}
{{- if $page.enabled }}
{{- $login := $page.login | default dict }}
{{- $user := include "inject.privileged" (dict "root" . "at" "deadLetterPage") | fromJson }}
{{- if not (or $user.properties $user.cluster.bootstrap) }}
{{- fail "deadLetterPage.enabled needs the brokers: set deadLetterPage.kafkaClient.secret or deadLetterPage.cluster.bootstrap" }}
{{- end }}
{{- if and $page.readOnly $page.allowEdit }}
{{- fail "deadLetterPage.readOnly and deadLetterPage.allowEdit cannot be used together" }}
{{- end }}
{{- if regexMatch "://[^/]*@" ($page.schemaRegistry | default "") }}
{{- fail "deadLetterPage.schemaRegistry would show its password in the pod's spec: put schema.registry.url and basic.auth.user.info into the file of deadLetterPage.kafkaClient.secret" }}
{{- end }}
{{- include "inject.checkLogin" $login }}

{{- $args := list "dlq" "ui" "--listen=127.0.0.1:8080" "--secret-file=/secrets/page/page-secret" }}
{{- if $page.readOnly }}{{ $args = append $args "--read-only" }}{{ end }}
{{- if $page.allowEdit }}{{ $args = append $args "--allow-edit" }}{{ end }}
{{- with $page.to }}{{ $args = append $args (print "--to=" .) }}{{ end }}
{{- with $page.schemaRegistry }}{{ $args = append $args (print "--schema-registry=" .) }}{{ end }}
{{- range $page.topics }}{{ $args = append $args (print "--topic=" .) }}{{ end }}
{{- range $page.reread }}{{ $args = append $args (print "--reread=" .) }}{{ end }}
{{- /* In the quotes of CSV, a group may have a comma, or the name true. */}}
{{- range $page.ignoreGroups }}{{ $args = append $args (printf `--ignore-groups="%s"` (replace `"` `""` .)) }}{{ end }}

{{- $dlq := include "inject.operatorPolicy" (dict "root" . "user" $user) | fromJson }}
{{- $loginConfig := include "inject.loginConfig" $login }}
{{- $sidecar := (include "inject.sidecar" . | fromYaml).container }}
{{- $selector := dict "app.kubernetes.io/name" "ackproxy-dlq-ui" "app.kubernetes.io/instance" .Release.Name }}
{{- $kafka := printf "container:%s" (include "inject.privilegedVolumes" $user) | fromYaml }}
{{- $pageMount := dict "name" "page-secret" "mountPath" "/secrets/page" "readOnly" true }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: ackproxy-dlq-ui
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "inject.labels" . | nindent 4 }}
data:
  oauth2-proxy.yaml: |
    {{- $loginConfig | nindent 4 }}
---
# The page for dead letters, behind its login proxy. It has one replica, because a running action is in its memory.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ackproxy-dlq-ui
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "inject.labels" . | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      {{- $annotations := dict "checksum/login" (sha256sum $loginConfig) }}
      {{- include "inject.podMetadata" (dict "root" . "name" "ackproxy-dlq-ui" "annotations" $annotations) | nindent 6 }}
    spec:
      {{- include "inject.podSpec" . | nindent 6 }}
      {{- with $page.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      containers:
        - name: page
          {{- toYaml (pick $sidecar "image" "imagePullPolicy" "envFrom" "securityContext") | nindent 10 }}
          args: {{ toJson $args | replace "$" "$$" }}
          resources: {{ toJson ($page.resources | default dict) }}
          env:
            - name: ACKPROXY_LISTEN_BOOTSTRAP # no proxy runs here, and "validate" would warn of the image's 0.0.0.0
              value: 127.0.0.1:19092
            - name: ACKPROXY_ADMIN_LISTEN # nor can one say which groups are paused
              value: none
            - name: ACKPROXY_EXTRA_POLICY # without a policy, the command would ask a proxy on its machine for the brokers
              value: {{ dict "name" "dlq" "builtin" "dlq" "config" $dlq | toJson | quote }}
            {{- with $user.cluster.bootstrap }}
            - name: ACKPROXY_UPSTREAM_BOOTSTRAP
              value: {{ join "," . | quote }}
            {{- end }}
            {{- if $user.properties }}
            - name: ACKPROXY_KAFKA_CLIENT_PROPERTIES
              value: /secrets/kafka-client/client.properties
            {{- end }}
            {{- with $user.ca }}{{ include "inject.caVariables" . | nindent 12 }}{{ end }}
          volumeMounts:
            {{- append (($kafka.container).volumeMounts | default list) $pageMount | toYaml | nindent 12 }}
        - name: login
          image: {{ quote $login.image }}
          {{- toYaml (pick $sidecar "securityContext") | nindent 10 }}
          args:
            {{- include "inject.loginArgs" $login | nindent 12 }}
          ports:
            - {name: http, containerPort: 4180}
          readinessProbe: # through the login proxy to the page, which stays up while the brokers are gone
            httpGet: {path: /healthz, port: http}
          livenessProbe:
            httpGet: {path: /ping, port: http}
            timeoutSeconds: 10
          resources: {{ toJson ($login.resources | default dict) }}
          volumeMounts:
            - {name: login-config, mountPath: /etc/login, readOnly: true}
            - {name: login, mountPath: /secrets/login, readOnly: true}
      volumes:
        - name: login-config
          configMap: {name: ackproxy-dlq-ui}
        - name: login
          secret: {secretName: {{ quote $login.secret }}}
        - name: page-secret
          secret: {secretName: {{ quote $login.secret }}, items: [{key: page-secret, path: page-secret}]}
        {{- with $kafka.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
---
apiVersion: v1
kind: Service
metadata:
  name: ackproxy-dlq-ui
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "inject.labels" . | nindent 4 }}
spec:
  selector:
    {{- toYaml $selector | nindent 4 }}
  ports:
    - {name: http, port: 4180, targetPort: http}
{{- if ($page.networkPolicy).enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ackproxy-dlq-ui
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "inject.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  policyTypes: [Ingress{{ if $page.networkPolicy.egress }}, Egress{{ end }}]
  ingress:
    - ports: [{port: 4180}]
      {{- with $page.networkPolicy.clients }}
      {{- toYaml (dict "from" .) | nindent 6 }}
      {{- end }}
  {{- with $page.networkPolicy.egress }}
  {{- toYaml (dict "egress" .) | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
