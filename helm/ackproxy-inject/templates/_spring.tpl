{{/* Whether a Spring client may keep TLS, although the user has chosen another variable. The command ackproxy inject decides the same. */}}
{{- define "inject.springTLS" -}}
{{- $normalized := "upperAscii().replace('_', '').replace('.', '')" }}
{{- $isTLS := "matches('(?i)^(sasl[_-]?)?ssl$')" }}
{{- $isGeneral := "matches('^SPRINGKAFKA(PROPERTIES)?SECURITYPROTOCOL$')" }}
{{- $env := include "inject.env" . | fromJson -}}
- name: brokersMayUseTLS
  expression: >-
    variables.said[?'set.ackproxy.io/upstream.tls.enabled'].orValue({{ get $env "ACKPROXY_UPSTREAM_TLS_ENABLED" | toJson }}) == 'true'
    || {{ hasKey $env "ACKPROXY_KAFKA_CLIENT_PROPERTIES" }}
    || ['ackproxy.io/ca', 'ackproxy.io/client-cert', 'set.ackproxy.io/kafka_client.properties'].exists(k, variables.said[?k].orValue('') != '')
    || variables.protocol.{{ $isTLS }} || variables.config.matches(r'\b(tls|kafka_client):') || variables.kafka.matches(r'(?i)(ssl|tls)[^,\s]*://')
- name: springEnvironments # for each container: [name, normalized name, value] of the variables with a protocol or an address
  expression: >-
    object.spec.containers.filter(c, c.name in variables.springCopies).map(c, c.env
      .filter(e, e.name == variables.protocolVariable || e.name.matches('(?i)(protocol|servers)$'))
      .map(e, [string(e.name), string(e.name).{{ $normalized }}, string(e.?value.orValue(''))]))
- name: convertibleNames # variables whose protocol changes if Spring is redirected
  expression: >-
    'ackproxy.io/protocol-variable' in variables.said ? [variables.protocolVariable] : variables.springEnvironments
    .map(env, env.filter(e, (variables.usualPrefixes + variables.springPrefixes).exists(s, s + 'SECURITYPROTOCOL' == e[1])).map(e, string(e[0]))).flatten()
- name: springProtocols # for each container: the protocols of Spring's clients that have no address of their own
  expression: >-
    variables.springEnvironments.map(env, env.filter(e, e[1].{{ $isGeneral }} || (e[1].matches('^SPRINGKAFKA.*SECURITYPROTOCOL$')
      && !env.exists(a, a[1] == e[1].replace('PROPERTIES', '').replace('SECURITYPROTOCOL', 'BOOTSTRAPSERVERS')))))
# Without a general variable, the protocol is in a file that the injection cannot change
- name: springBecomesPlaintext # for each container
  expression: >-
    variables.springProtocols.map(env,
      (env.exists(e, e[1].{{ $isGeneral }})
        || (variables.protocol != '' && variables.protocolVariable.{{ $normalized }}.{{ $isGeneral }}))
      && env.all(e, e[2].matches('(?i)^(sasl[_-]?)?plaintext$') || variables.convertibleNames.exists(n, e[2] == '$(' + n + ')')
        || (e[0] in variables.convertibleNames && (variables.protocol != '' || (e[2] != '' && !e[2].contains('$('))))))
- name: springKeepsTLS
  expression: >-
    'ackproxy.io/variable' in variables.said && !variables.servesTLS && variables.springEnvironments.exists(i, env,
      !variables.springBecomesPlaintext[i] && (variables.brokersMayUseTLS
        || env.exists(e, e[2].{{ $isTLS }} && (e[0] in variables.convertibleNames || e in variables.springProtocols[i]))))
{{- end }}
