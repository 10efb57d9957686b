{{/* The spellings of a quantity that annotations may have. The command ackproxy inject has the same. */}}
{{- define "inject.quantity" -}}
r'^[0-9]{1,12}([.][0-9]{1,3})?(m|k|[MGT]|[KMGT]i)?$'
{{- end }}

{{/* The annotations for requests and limits: variables of the mutating and of the checking policy. */}}
{{- define "inject.quantities" -}}
- name: quantities # by the annotation's name; empty if it is not set, or not valid
  expression: >-
    ['cpu-request', 'cpu-limit', 'memory-request', 'memory-limit'].transformMapEntry(i, k, {k:
      variables.said[?('ackproxy.io/' + k)].orValue('') == 'none' || variables.said[?('ackproxy.io/' + k)].orValue('').matches({{ include "inject.quantity" . }})
      ? string(variables.said['ackproxy.io/' + k]) : ''})
{{- end }}

{{/* An expression: both are quantities, and the first is greater. It takes a list of two expressions. */}}
{{- define "inject.exceeds" -}}
{{- $a := first . }}{{ $b := last . -}}
(isQuantity({{ $a }}) && isQuantity({{ $b }}) && quantity({{ $a }}).isGreaterThan(quantity({{ $b }})))
{{- end }}

{{/* Variables of the mutating policy: what changes in the resources of the sidecar. */}}
{{- define "inject.resources" -}}
{{ include "inject.quantities" . }}
# Triples of requests or limits, the resource, and its quantity. Kubernetes refuses a request above its limit, so the one without an annotation follows the
# other. If both have one, ackproxy-check refuses the pod with a better message
- name: resources
  expression: >-
    [
    {{- range $i, $name := list "cpu" "memory" }}
    {{- $request := printf "variables.quantities['%s-request']" $name }}
    {{- $limit := printf "variables.quantities['%s-limit']" $name }}
    {{- $ownRequest := dig "requests" $name "" ($.Values.resources | default dict) | toString | toJson }}
    {{- $ownLimit := dig "limits" $name "" ($.Values.resources | default dict) | toString | toJson }}{{ if $i }},{{ end }}
      ['requests', '{{ $name }}', {{ include "inject.exceeds" (list (printf "%s == '' ? %s : %s" $request $ownRequest $request) $limit) }}
        ? {{ $limit }} : {{ $request }}],
      ['limits', '{{ $name }}', {{ $limit }} == '' && {{ include "inject.exceeds" (list $request $ownLimit) }}
        ? {{ $request }} : {{ $limit }}]
    {{- end }}
    ].filter(r, r[2] != '')
{{- end }}

{{/* The patches for these changes. A key is added before it is removed, because removing a missing one is an error. */}}
{{- define "inject.resourcePatches" -}}
{{- $own := .Values.resources | default dict }}
{{- if not $own -}}
+ (variables.resources == [] ? [] : [JSONPatch{op: 'add', path: '/spec/initContainers/0/resources', value: {}}])
{{ end }}
{{- range $section := list "requests" "limits" }}
{{- if not (get $own $section) -}}
+ (variables.resources.exists(r, r[0] == '{{ $section }}') ? [JSONPatch{op: 'add', path: '/spec/initContainers/0/resources/{{ $section }}', value: {}}] : [])
{{ end }}
{{- end -}}
+ variables.resources.map(r, JSONPatch{op: 'add', path: '/spec/initContainers/0/resources/' + r[0] + '/' + r[1], value: r[2]})
+ variables.resources.filter(r, r[2] == 'none').map(r, JSONPatch{op: 'remove', path: '/spec/initContainers/0/resources/' + r[0] + '/' + r[1]})
{{- end }}

{{/* Validations of the checking policy. The command ackproxy inject has the same texts. */}}
{{- define "inject.resourceChecks" -}}
{{- range $name := list "cpu" "memory" }}
{{- range $key := list (print $name "-request") (print $name "-limit") }}
- expression: "variables.sidecar == [] || variables.said[?'ackproxy.io/{{ $key }}'].orValue('') == variables.quantities['{{ $key }}']"
  message: "ackproxy: ackproxy.io/{{ $key }} must be a quantity, such as 100m for cpu or 128Mi for memory, or none"
{{- end }}
- expression: >-
    variables.sidecar == []
    || !{{ include "inject.exceeds" (list (printf "variables.quantities['%s-request']" $name) (printf "variables.quantities['%s-limit']" $name)) }}
  message: "ackproxy: ackproxy.io/{{ $name }}-request is above ackproxy.io/{{ $name }}-limit. Lower the request, or raise the limit"
{{- end }}
- expression: "variables.sidecar == [] || !{{ include "inject.exceeds" (list "'40Mi'" "variables.quantities['memory-limit']") }}"
  message: "ackproxy: ackproxy.io/memory-limit is below 40Mi, which the sidecar needs. Write it with its unit, as in 128Mi"
{{- end }}

{{/* Fails if the value resources has a request above its limit. Kubernetes would refuse every pod that gets the sidecar. */}}
{{- define "inject.checkOwnResources" -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $own := .Values.resources | default dict }}
{{- range $name, $limit := $own.limits }}
  {{- $request := get ($own.requests | default dict) $name }}
  {{- $values := list }}
  {{- range list (toString $request) (toString $limit) }}
    {{- if regexMatch "^[0-9.]+(m|k|[MGT]|[KMGT]i)?$" . }}
      {{- $values = append $values (mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[a-zA-Z]+" .))) }}
    {{- end }}
  {{- end }}
  {{- if and (eq (len $values) 2) (gt (first $values) (last $values)) }}
    {{- fail (printf "resources.limits.%s: %v is below the request of %v; lower resources.requests.%[1]s too" $name $limit $request) }}
  {{- end }}
{{- end }}
{{- end }}
