{{- define "inject.labels" -}}
{{- $own := dict "app.kubernetes.io/name" "ackproxy-inject" "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/version" .Chart.AppVersion }}
{{- $_ := set $own "app.kubernetes.io/managed-by" .Release.Service }}
{{- $_ := set $own "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-") }}
{{- toYaml (mergeOverwrite $own (.Values.commonLabels | default dict)) }}
{{- end }}

{{/* The annotations of the pod, of its namespace and of defaultAnnotations. The first of these wins. */}}
{{- define "inject.said" -}}
- name: own
  expression: "object.metadata.?annotations.orValue({})"
- name: inherited
  expression: "namespaceObject.metadata.?annotations.orValue({})"
{{- $defaults := dict }}
{{- range $name, $value := .Values.defaultAnnotations }}
  {{- if $value }}{{ $_ := set $defaults $name $value }}{{ end }}
{{- end }}
- name: said
  expression: >-
    (variables.own.map(k, k) + variables.inherited.map(k, k){{ with $defaults }} + {{ keys . | sortAlpha | toJson }}{{ end }}).filter(k, k.contains('ackproxy.io/')).distinct()
    .transformMapEntry(i, k, {k: variables.own[?k].or(variables.inherited[?k]){{ with $defaults }}.or({{ toJson . }}[?k]){{ end }}.orValue('')})
- name: labelled # itself, not only its namespace
  expression: "object.metadata.?labels[?'ackproxy.io/inject'].orValue('') == 'true'"
- name: variable
  expression: "variables.said[?'ackproxy.io/variable'].orValue('KAFKA_BOOTSTRAP_SERVERS')"
- name: protocol
  expression: "variables.said[?'ackproxy.io/protocol'].orValue('')"
- name: taken # TCP ports that the application declares
  expression: >-
    (object.spec.containers + object.spec.?initContainers.orValue([])).filter(c, c.name != 'ackproxy')
    .map(c, c.?ports.orValue([]).filter(p, p.?protocol.orValue('TCP') == 'TCP').map(p, int(p.containerPort))).flatten()
- name: upstream
  expression: "variables.said[?'ackproxy.io/upstream'].orValue('')"
{{- end }}

{{/* The two bindings of a policy. They select only labelled pods and namespaces, so a fault in a policy cannot affect others. */}}
{{- define "inject.bindings" -}}
{{- range $by := list "pod" "namespace" }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: {{ $.kind }}Binding
metadata:
  name: {{ $.name }}-{{ $by }}
  labels:
    {{- include "inject.labels" $.root | nindent 4 }}
spec:
  policyName: {{ $.name }}
  {{- with $.spec }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  matchResources:
    namespaceSelector:
      {{- if eq $by "namespace" }}
      matchLabels: {ackproxy.io/inject: "true"}
      {{- end }}
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson $.root.Values.excludedNamespaces }}}
    objectSelector:
      {{- if eq $by "namespace" }}
      matchExpressions:
        - {key: ackproxy.io/inject, operator: NotIn, values: ["true", "false"]}
      {{- else }}
      matchLabels: {ackproxy.io/inject: "true"}
      {{- end }}
{{- end }}
{{- end }}

{{/* Not empty if the cluster has MutatingAdmissionPolicy on by default. Without it, "ackproxy inject" adds the sidecar. */}}
{{- define "inject.byLabel" -}}
{{- if and (ne (toString .Values.injectByLabel) "false") (semverCompare ">=1.36.0-0" .Capabilities.KubeVersion.Version) }}true{{ end }}
{{- end }}

{{/* The metadata of one of the chart's own pods. It takes root, name and annotations. The chart's own keys win, because selectors need them. */}}
{{- define "inject.podMetadata" -}}
{{- $labels := dict "app.kubernetes.io/name" .name "app.kubernetes.io/instance" .root.Release.Name "ackproxy.io/inject" "false" -}}
labels:
  {{- merge $labels (.root.Values.podLabels | default dict) | toYaml | nindent 2 }}
{{- with merge (.annotations | default dict) (.root.Values.podAnnotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* What the specs of the chart's own pods have in common. */}}
{{- define "inject.podSpec" -}}
automountServiceAccountToken: false
enableServiceLinks: false # their variables would begin with ACKPROXY_, like settings
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson (uniq .) }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* Helm passes on the value by which a parent chart switches this chart. If that has worked, no template sees false. */}}
{{- define "inject.checkEnabled" -}}
{{- if eq (toString .Values.enabled) "false" }}
  {{- fail (printf "enabled: false switches nothing off here. In a parent chart, add \"condition: %s.enabled\" to the dependency in Chart.yaml; otherwise remove the value" .Chart.Name) }}
{{- end }}
{{- end }}
