{{/* How the application reaches Kafka: variables of the mutating policy. */}}
{{- define "inject.application" -}}
{{- $brokers := `findAll(r'[^,\s/]+:[0-9]+')` -}}
- name: config
  expression: "string(variables.said[?'ackproxy.io/config'].orValue(''))"
# If the application has the address in a file, /etc/hosts leads the names in ackproxy.io/upstream to the sidecar. The sidecar gets its own /etc/hosts,
# because it would connect to itself otherwise
- name: hosts
  expression: "variables.upstream != '' && variables.said[?'ackproxy.io/hosts'].orValue('') == 'true'"
# the variable with Kafka's address, from each container
- name: given
  expression: "object.spec.containers.map(c, c.?env.orValue([]).filter(e, e.name == variables.variable)).flatten()"
- name: literals
  expression: "variables.given.filter(e, has(e.value) && !e.value.contains('$(')).map(e, string(e.value))"
- name: otherClusters # addresses that have no broker in common with the first one
  expression: >-
    variables.literals.filter(a, variables.upstream == '' && a != variables.literals[0]
    && !sets.intersects(a.{{ $brokers }}, variables.literals[0].{{ $brokers }}))
# the JSON paths of the variable, such as /spec/containers/0/env/3. Another cluster's address stays, so that ackproxy-check refuses the pod
- name: places
  expression: >-
    object.spec.containers.transformList(i, c, c.?env.orValue([]).transformList(j, e,
    e.name == variables.variable && !(e.?value.orValue('') in variables.otherClusters),
    '/spec/containers/' + string(i) + '/env/' + string(j))).flatten()
- name: kafka # the address that the sidecar gets, if the pod shows it
  expression: "string(variables.upstream != '' || variables.given == [] ? variables.upstream : variables.given[0].?value.orValue(''))"
- name: brokers
  expression: >-
    variables.kafka.{{ $brokers }}
- name: sourcesByContainer # the entries of envFrom that may have the address
  expression: "object.spec.containers.map(c, c.?envFrom.orValue([]).filter(f, variables.variable.startsWith(f.?prefix.orValue('')))).filter(s, s != [])"
- name: servesTLS # the user has given the sidecar a certificate, so the application may keep its TLS
  expression: >-
    {{ hasKey .Values.settings "listen.tls.cert" }} || 'set.ackproxy.io/listen.tls.cert' in variables.said || variables.config.matches(r'(?m)^listen:.*(\n([ #].*)?)*\btls:')
- name: protocolVariable
  expression: "string(variables.said[?'ackproxy.io/protocol-variable'].orValue('KAFKA_SECURITY_PROTOCOL'))"
- name: springPrefixes
  expression: "['SPRINGKAFKA', 'SPRINGKAFKAPROPERTIES']"
# The name of the protocol's variable begins like that of the address. The protocol of another cluster must stay, or the application would send its
# password there in plain text
- name: usualPrefixes
  expression: >-
    [variables.variable.upperAscii().replace('_', '').replace('.', '').split('BOOTSTRAP')[0].split('BROKER')[0]].map(s, s == '' ? 'KAFKA' : s)
    .map(s, ['', s, s + 'PROPERTIES', 'SPRING' + s, 'SPRING' + s + 'PROPERTIES'])[0]
{{ include "inject.otherVariables" . }}
- name: withVariable # containers that may have the variable
  expression: >-
    object.spec.containers.filter(c, variables.hosts || variables.given == [] || c.?env.orValue([]).exists(e, e.name == variables.variable)
    || c.?envFrom.orValue([]).exists(f, variables.variable.startsWith(f.?prefix.orValue('')))).map(c, string(c.name))
- name: clients # containers that may use Kafka
  expression: "object.spec.containers.filter(c, c.name in variables.withVariable || c.name in variables.springContainers)"
- name: clientNames
  expression: "variables.clients.map(c, string(c.name))"
- name: usualNames
  expression: >-
    (variables.usualPrefixes + (variables.springContainers == [] ? [] : variables.springPrefixes))
    .filter(s, (variables.springElsewhere == [] && !variables.springKeepsTLS) || !(s in variables.springPrefixes)).map(s, s + 'SECURITYPROTOCOL')
- name: protocolNames
  expression: >-
    'ackproxy.io/protocol-variable' in variables.said || variables.servesTLS && variables.protocol != '' ? [variables.protocolVariable] : variables.servesTLS ? []
    : variables.clients.map(c, c.?env.orValue([]).filter(e, e.name.upperAscii().replace('_', '').replace('.', '') in variables.usualNames).map(e, string(e.name))).flatten()
- name: tlsNames # variables whose value is SSL or SASL_SSL
  expression: >-
    variables.clients.map(c, c.?env.orValue([]).filter(e, has(e.value) && size(e.value) < 9 && e.value.matches('(?i)^(sasl[_-]?)?ssl$')).map(e, string(e.name))).flatten()
- name: speaksTLS
  expression: "variables.protocol != '' ? variables.protocol.matches('(?i)ssl$') : variables.tlsNames.exists(n, n in variables.protocolNames)"
{{- end }}
