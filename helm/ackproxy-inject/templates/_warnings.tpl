{{/* What may be wrong, but cannot be told from the pod. The command ackproxy inject has the same texts. */}}
{{- define "inject.warnings" -}}
- name: upstreamTLS
  expression: >-
    variables.setting[?'UPSTREAM_TLS_ENABLED'].orValue('') == 'true' || variables.kafka.matches(r'(?i)(ssl|tls)[^,\s]*://')
- name: base
  expression: "int(variables.setting[?'LISTEN_BROKER_PORTS_BASE'].orValue('19100'))"
- name: guaranteed # the class of the pod without the sidecar. A missing request is the limit
  expression: >-
    (object.spec.containers + object.spec.?initContainers.orValue([])).all(c, ['cpu', 'memory'].all(n, c.?resources.?limits[?n].hasValue()
    && quantity(string(c.resources.?requests[?n].orValue(c.resources.limits[n]))) == quantity(string(c.resources.limits[n]))))
- name: warnings
  expression: >-
    (variables.upstream == '' && (variables.given == [] ? variables.sourcesByContainer.exists(s, s != variables.sourcesByContainer[0])
      : variables.given.size() < variables.withVariable.size() || variables.literals.size() < variables.given.size() && variables.given.exists(e, e != variables.given[0]))
      ? ['containers may get ' + variables.variable + ' from different places, and all of them now use one cluster. Set ackproxy.io/upstream to say which'] : [])
    + (!variables.hosts && (object.spec.?initContainers.orValue([]).exists(c, c.?env.orValue([]).exists(e, e.name == variables.variable))
      || variables.inArgumentOrInit)
      ? ['an init container or an argument has the address of Kafka, and goes round the sidecar. In a container, write $(' + variables.variable + ') there'] : [])
    + variables.variableWarnings
    + (variables.protocol == '' && variables.clients.exists(c, c.?env.orValue([]).exists(e, e.name in variables.protocolNames)
      ? c.env.exists(e, e.name in variables.protocolNames && (!has(e.value) || e.value.contains('$(')))
      : !variables.servesTLS && (variables.upstreamTLS || c.?envFrom.orValue([]).exists(f, variables.protocolVariable.startsWith(f.?prefix.orValue('')))))
      ? ['the security protocol of the application is not visible, and TLS to the sidecar would fail. Set ackproxy.io/protocol to its value, and ackproxy.io/protocol-variable to its variable'] : [])
    + (!variables.servesTLS && variables.tlsNames.exists(n, !(n in variables.protocolNames))
      ? ['a variable with the value SSL or SASL_SSL was not changed. If it is for this cluster, name it in ackproxy.io/protocol-variable'] : [])
    + (variables.upstreamTLS && !('UPSTREAM_TLS_CA' in variables.setting) && !('KAFKA_CLIENT_PROPERTIES' in variables.setting) && !('set.ackproxy.io/upstream.tls.enabled' in variables.said) && !variables.config.contains('ca:')
      ? ['the sidecar uses TLS to the brokers, and trusts only public CAs. Set ackproxy.io/ca for a private CA, and ackproxy.io/client-cert for a client certificate'] : [])
    + (variables.base > 0 && variables.taken.exists(n, n >= variables.base && n < variables.base + 100)
      ? ['the application declares a port that the sidecar may need for a broker. Set set.ackproxy.io/listen.broker_ports.base'] : [])
    + (variables.extraDisk > 0 && object.spec.containers.exists(c, has(c.resources) && has(c.resources.limits) && 'ephemeral-storage' in c.resources.limits)
      ? ['the files of the sidecar count against the ephemeral-storage limit of the pod. Leave room for the volume ackproxy-state'] : [])
    + (variables.podResources != [] && variables.quantities['memory-limit'] == ''
      ? ['the sidecar shares spec.resources with the application, and may use all of them. Add 50m of cpu and 128Mi of memory there, and set ackproxy.io/memory-limit to 128Mi'] : [])
    + (variables.podResources == [] && variables.guaranteed
      && ['cpu', 'memory'].exists(n, variables.limits[n] == '' || {{ include "inject.exceeds" (list "variables.limits[n]" "variables.requests[n]") }})
      ? ['the sidecar makes this Guaranteed pod Burstable. To keep the class, set ackproxy.io/cpu-request and cpu-limit to one value, and memory-request and memory-limit to one value'] : [])
    + variables.said.map(k, k).filter(k, k.startsWith('ackproxy.io/') && !(k.substring(12) in ['ca', 'client-cert', 'config', 'cpu-limit', 'cpu-request', 'hosts', 'image', 'image-pull-secrets',
      'marked-safe-to-evict', 'memory-limit', 'memory-request', 'original-env', 'protocol', 'protocol-variable', 'rules', 'sidecar-hosts', 'upstream', 'variable', 'warnings']))
      .sort().map(k, 'the annotation ' + k + ' is not known, and has no effect. Check its spelling')
{{- end }}
