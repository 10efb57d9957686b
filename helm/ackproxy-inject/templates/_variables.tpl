{{/* The variables that seem to name brokers, for a pod that shows no address in the selected variable. */}}
{{- define "inject.likelyNames" -}}
- name: likelyNames
  expression: >-
    object.spec.containers.map(c, c.?env.orValue([]).filter(e, e.name != variables.variable
    && !e.?value.orValue('').startsWith('http') && !e.?value.orValue('').startsWith('$(')
    && (e.name.matches('(?i)(bootstrap.?servers?|kafka.*(brokers?|broker.?list|bootstrap|servers?|hosts?|urls?|addr(ess)?))$')
      || e.?value.orValue('').contains(':9092') && e.value.matches(r'^[\w.-]+:9092(,|$)'))).map(e, string(e.name))).flatten().distinct().sort()
{{- end }}

{{/* How to select a variable. It takes an expression for a sorted list of names. */}}
{{- define "inject.selectionHint" -}}
'the address of Kafka seems to be in ' + {{ . }}.join(', ') + '. To use the sidecar, set the annotation ackproxy.io/variable: ' + {{ . }}[0]
{{- end }}

{{/* The application's variables besides the selected one: variables of the mutating policy. The command ackproxy inject finds the same. */}}
{{- define "inject.otherVariables" -}}
{{- $brokers := `lowerAscii().findAll(r'(\[[\w:]+\]|[\w.-]+):[0-9]+')` -}}
{{ include "inject.likelyNames" . }}
- name: spring # overrides the configuration files of Spring Boot, and so every variable that those refer to
  expression: "'SPRING_KAFKA_BOOTSTRAP_SERVERS'"
- name: knownBrokers # that the sidecar stands in for
  expression: >-
    (variables.literals + [string(variables.said[?'set.ackproxy.io/upstream.bootstrap'].orValue(variables.upstream != '' ? variables.upstream
    : {{ get (include "inject.env" . | fromJson) "ACKPROXY_UPSTREAM_BOOTSTRAP" | toJson }}))]).join(' ').{{ $brokers }}.distinct()
- name: copies # [container, variable] for each other variable with those brokers, or that is written as the selected one is
  expression: >-
    variables.hosts || variables.given == [] && variables.knownBrokers == [] ? [] : object.spec.containers.map(c, c.?env.orValue([]).filter(e, e.name != variables.variable
    && (has(e.valueFrom) ? variables.given.exists(g, has(g.valueFrom) && g.valueFrom == e.valueFrom)
      : has(e.value) && e.value != '' && (variables.given.exists(g, g.?value.orValue('') == e.value)
        || e.value.contains(':') && sets.intersects(e.value.{{ $brokers }}, variables.knownBrokers))))
    .map(e, [string(c.name), string(e.name)])).flatten()
- name: springCopies # containers whose variable for Spring has those brokers
  expression: "variables.copies.filter(p, p[1] == variables.spring).map(p, string(p[0]))"
{{ include "inject.springTLS" . }}
- name: springContainers # their variable for Spring is redirected
  expression: "variables.springCopies.filter(c, !variables.springKeepsTLS)"
- name: springValues # of the other containers
  expression: >-
    variables.hosts || variables.variable == variables.spring ? [] : object.spec.containers.filter(c, !(c.name in variables.springCopies))
    .map(c, c.?env.orValue([]).filter(e, e.name == variables.spring).map(e, string(e.?value.orValue('')))).flatten().filter(v, v != '$(' + variables.variable + ')')
- name: springElsewhere # those of them that name other brokers
  expression: >-
    variables.springValues.filter(v, variables.knownBrokers != [] && v.{{ $brokers }} != [])
- name: bypassing
  expression: "variables.copies.map(p, string(p[1])).filter(n, n != variables.spring).distinct().sort()"
- name: candidates # for ackproxy.io/variable
  expression: >-
    variables.hosts || variables.given != [] || variables.springCopies != [] ? [] : variables.knownBrokers == [] ? variables.likelyNames : variables.bypassing
- name: inArgumentOrInit # an argument, or a variable of an init container, has those brokers
  expression: >-
    (object.spec.containers.map(c, c.?command.orValue([]) + c.?args.orValue([])) + object.spec.?initContainers.orValue([]).map(c, c.?env.orValue([]).map(e, e.?value.orValue(''))))
    .flatten().exists(t, t.contains(':') && sets.intersects(t.{{ $brokers }}, variables.knownBrokers))
- name: variableWarnings
  expression: >-
    (variables.candidates != [] ? [{{ include "inject.selectionHint" "variables.candidates" }}]
      : variables.bypassing != [] ? ['the address of Kafka is also in ' + variables.bypassing.join(', ') + ', which bypasses the sidecar. In env, write $(' + variables.variable + ') in its place'] : [])
    + (size(variables.springValues) > size(variables.springElsewhere) && !(variables.spring in variables.candidates)
      ? [variables.spring + ' cannot be compared with ' + variables.variable + ', so Spring may bypass the sidecar. If both name the same brokers, set it to $(' + variables.variable + ') in env'] : [])
    + (variables.springElsewhere != []
      ? [variables.spring + ' has another address than ' + variables.variable + ', so Spring bypasses the sidecar. If both name the same cluster, set it to $(' + variables.variable + ') in env'] : [])
    + (variables.springKeepsTLS
      ? [variables.spring + ' was not changed, because a Spring client may keep TLS. Only clients that read ' + variables.variable + ' use the sidecar. To redirect all of them, set their protocol only in SPRING_KAFKA_SECURITY_PROTOCOL'] : [])
{{- end }}
