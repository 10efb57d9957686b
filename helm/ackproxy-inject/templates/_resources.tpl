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

{{/* Variables of the mutating policy: the requests and limits of the sidecar, by resource. They are empty if it has none. */}}
{{- define "inject.resources" -}}
{{- $own := .Values.resources | default dict -}}
{{ include "inject.quantities" . }}
- name: defaults
  expression: >-
    {
    {{- range $name := list "cpu" "memory" }}
      '{{ $name }}-request': {{ get ($own.requests | default dict) $name | toString | toJson }}, '{{ $name }}-limit': {{ get ($own.limits | default dict) $name | toString | toJson }},
    {{- end }}
    }
- name: podLimits
  expression: "object.spec.?resources.?limits.orValue({}).map(k, string(k))"
- name: podResources
  expression: "variables.podLimits + object.spec.?resources.?requests.orValue({}).map(k, string(k))"
# Kubernetes refuses a container that does not fit in the resources of its pod, so the sidecar shares those. It also refuses a request above its limit, so
# the one without an annotation follows the other. If both have one, ackproxy-check refuses the pod with a better message
- name: limits
  expression: >-
    ['cpu', 'memory'].transformMapEntry(i, n, {n:
      variables.quantities[n + '-limit'] != '' ? variables.quantities[n + '-limit'].replace('none', '')
      : n in variables.podLimits ? ''
      : {{ include "inject.exceeds" (list "variables.quantities[n + '-request']" "variables.defaults[n + '-limit']") }}
        ? variables.quantities[n + '-request'] : variables.defaults[n + '-limit']})
- name: wanted
  expression: >-
    ['cpu', 'memory'].transformMapEntry(i, n, {n:
      variables.quantities[n + '-request'] != '' ? variables.quantities[n + '-request'] : n in variables.podResources ? 'none' : variables.defaults[n + '-request']})
- name: requests # Kubernetes would raise a missing request to the limit
  expression: >-
    ['cpu', 'memory'].transformMapEntry(i, n, {n:
      variables.wanted[n] == 'none' ? (variables.limits[n] == '' ? '' : '0')
      : {{ include "inject.exceeds" (list "variables.wanted[n]" "variables.limits[n]") }} ? variables.limits[n] : variables.wanted[n]})
{{- end }}

{{/* The patches that give the sidecar these resources, and all others of the chart's value. */}}
{{- define "inject.resourcePatches" -}}
{{- $others := deepCopy (.Values.resources | default dict) }}
{{- range $section := list "requests" "limits" }}
{{- $_ := set $others $section (omit (get $others $section | default dict) "cpu" "memory") }}
{{- end -}}
+ [JSONPatch{op: 'add', path: '/spec/initContainers/0/resources', value: {{ include "inject.cel" $others }}}]
{{- range $section := list "requests" "limits" }}
+ ['cpu', 'memory'].filter(n, variables.{{ $section }}[n] != '').map(n, JSONPatch{op: 'add', path: '/spec/initContainers/0/resources/{{ $section }}/' + n, value: variables.{{ $section }}[n]})
{{- end }}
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
