{{/* The sidecar and its volumes, before annotations are applied. The command ackproxy inject contains a copy, rendered with the default values. */}}
{{- define "inject.sidecar" -}}
container:
  name: ackproxy
  {{- with .Values.image }}
  image: {{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
  imagePullPolicy: {{ .pullPolicy }}
  {{- end }}
  args: [run, -c, /etc/ackproxy/config.yaml]
  env:
    {{- range $name, $value := merge (include "inject.ownSettings" . | fromYaml) .Values.settings }}
    - name: ACKPROXY_{{ $name | replace "." "_" | upper }}
      value: {{ toString $value | quote }}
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
    runAsUser: 1337
    runAsGroup: 1337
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
    # This mount keeps the service account's token out of the sidecar, which does not need it
    - name: ackproxy-state
      mountPath: /var/run/secrets/kubernetes.io/serviceaccount
      subPath: no-token
      readOnly: true
    {{- range $dir, $_ := include "inject.secrets" . | fromYaml }}
    - name: ackproxy-{{ $dir }}
      mountPath: /secrets/{{ $dir }}
      readOnly: true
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
    secret: {secretName: {{ quote $secret }}}
  {{- end }}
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
