{{/* The sidecar and its volumes, before annotations are applied. The command ackproxy inject makes the same from the values: change both together. */}}
{{- define "inject.sidecar" -}}
container:
  name: ackproxy
  {{- with .Values.image }}
  image: {{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
  imagePullPolicy: {{ .pullPolicy }}
  {{- end }}
  args: [run, -c, /etc/ackproxy/config.yaml]
  env:
    {{- range $name, $value := include "inject.env" . | fromJson }}
    - name: {{ $name }}
      value: {{ toJson $value }}
    {{- end }}
  {{- with .Values.envFrom }}
  envFrom: {{ toJson . }}
  {{- end }}
  startupProbe:
    httpGet: {path: /readyz, port: ackproxy-admin}
    {{- toYaml .Values.startupProbe | nindent 4 }}
  livenessProbe:
    httpGet: {path: /livez, port: ackproxy-admin}
    {{- toYaml .Values.livenessProbe | nindent 4 }}
  {{- with .Values.resources }}
  resources:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    {{- if not .Values.openshift }}
    {{- $user := .Values.runAsUser | default 19092 | int64 }}{{/* --reuse-values brings no new defaults */}}
    runAsUser: {{ $user }}
    runAsGroup: {{ $user }}
    {{- end }}
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
    seccompProfile: {type: RuntimeDefault}
  volumeMounts:
    - name: ackproxy-state
      mountPath: /var/lib/ackproxy
    - name: ackproxy-pod
      mountPath: /etc/ackproxy
      readOnly: true
    # This mount keeps the token for the Kubernetes API out of the sidecar, which does not need it
    - name: ackproxy-state
      mountPath: /var/run/secrets/kubernetes.io/serviceaccount
      subPath: no-token
      readOnly: true
    {{- range $dir, $_ := include "inject.secrets" . | fromYaml }}
    - name: ackproxy-{{ $dir }}
      mountPath: /secrets/{{ $dir }}
      readOnly: true
    {{- end }}
    {{- if (.Values.kafkaClient).tokenAudience }}
    - {{ include "inject.identityMount" . }}
    {{- end }}
volumes:
  - name: ackproxy-state
    emptyDir:
      sizeLimit: {{ include "inject.stateSize" . }}
  - name: ackproxy-pod
    downwardAPI:
      items: # a file is empty if the pod does not have the annotation
        - path: config.yaml
          fieldRef: {fieldPath: "metadata.annotations['ackproxy.io/config']"}
        - path: hosts
          fieldRef: {fieldPath: "metadata.annotations['ackproxy.io/sidecar-hosts']"}
  {{- range $dir, $secret := include "inject.secrets" . | fromYaml }}
  - name: ackproxy-{{ $dir }}
    secret: {secretName: {{ quote $secret }}, optional: true}
  {{- end }}
  {{- with (.Values.kafkaClient).tokenAudience }}
  - {{ include "inject.identityVolume" . }}
  {{- end }}
{{- end }}

{{/* The sidecar's environment, as a JSON object. It fails if ackproxy does not have a setting, because a sidecar would only warn. */}}
{{- define "inject.env" -}}
{{- $known := .Files.Get "files/settings.yaml" | fromYamlArray }}
{{- $variables := splitList " " (join " " $known | replace "." "_") }}
{{- $env := dict }}
{{- range $settings := list .Values.settings (include "inject.ownSettings" . | fromYaml) }}
  {{- range $name, $value := $settings }}
    {{- $variable := replace "." "_" $name }}
    {{- if not (has $variable $variables) }}
      {{- $similar := list }}
      {{- range $known }}
        {{- if or (eq (regexFind `^.*\.` .) (regexFind `^.*\.` $name)) (eq (ext .) (ext $name)) }}{{ $similar = append $similar . }}{{ end }}
      {{- end }}
      {{- fail (printf "settings.%s: unknown setting (write one of %s)" $name (join ", " ($similar | default $known))) }}
    {{- end }}
    {{- /* Helm reads every number of a file as a float, and would print a large one with an exponent. */}}
    {{- $_ := set $env (print "ACKPROXY_" (upper $variable)) (ternary (toJson $value) (toString $value) (kindIs "float64" $value)) }}
  {{- end }}
{{- end }}
{{- toJson $env }}
{{- end }}

{{/* Converts a value to a CEL expression. dyn allows lists and maps with values of different types. */}}
{{- define "inject.cel" -}}
{{- if kindIs "map" . -}}
{ {{- range $i, $key := keys . | sortAlpha }}{{ if $i }}, {{ end }}{{ toJson $key }}: dyn({{ include "inject.cel" (get $ $key) }}){{ end -}} }
{{- else if kindIs "slice" . -}}
[{{ range $i, $item := . }}{{ if $i }}, {{ end }}{{ include "inject.cel" $item }}{{ end }}]
{{- else -}}
{{ toJson . }}
{{- end }}
{{- end }}
