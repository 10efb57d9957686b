---
# Source: ackproxy-inject/templates/live.yaml
apiVersion: v1
kind: Service
metadata:
  name: ackproxy-live
  namespace: ackproxy
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  selector:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/name: ackproxy-live
  ports:
    - {name: ackproxy-admin, port: 9464, targetPort: ackproxy-admin}
---
# Source: ackproxy-inject/templates/live.yaml
# The live page of the fleet. One replica is enough: it keeps nothing, and no client depends on it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ackproxy-live
  namespace: ackproxy
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/instance: inject
      app.kubernetes.io/name: ackproxy-live
  template:
    metadata:
      labels:
        ackproxy.io/inject: "false"
        app.kubernetes.io/instance: inject
        app.kubernetes.io/name: ackproxy-live
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables would begin with ACKPROXY_, like settings
      imagePullSecrets: [{"name":"registry"}]
      serviceAccountName: "reader"
      containers:
        - name: live
          envFrom:
          - secretRef:
              name: aws
          image: registry.example.com/ackproxy@sha256:0000000000000000000000000000000000000000000000000000000000000000
          imagePullPolicy: Always
          livenessProbe:
            failureThreshold: 3
            httpGet:
              path: /livez
              port: ackproxy-admin
            periodSeconds: 10
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
            runAsGroup: 19092
            runAsNonRoot: true
            runAsUser: 19092
            seccompProfile:
              type: RuntimeDefault
          args: [live, --from, "kafka:ackproxy.audit", --admin, ":9464"]
          env:
            - name: ACKPROXY_AUDIT_EXTRA_SINK
              value: "{\"cluster\":{\"bootstrap\":[\"audit-kafka:9093\"],\"sasl\":{\"mechanism\":\"SCRAM-SHA-512\",\"password_file\":\"/secrets/audit/password\",\"username\":\"audit-reader\"},\"tls\":{}},\"topic\":\"ackproxy.audit\",\"type\":\"kafka\"}"
            - name: ACKPROXY_LISTEN_BOOTSTRAP # no proxy runs here, and "validate" would warn of the image's 0.0.0.0
              value: 127.0.0.1:19092
            - name: ACKPROXY_ADMIN_READABLE_FROM
              value: loopback
            - name: KUBECTL_ACKPROXY_CHART_NAMESPACE # the web UI shows commands for the kubectl plugin
              value: "ackproxy"
            # With these, "validate --online" and the kubectl plugin read what the page reads
            - name: ACKPROXY_VALIDATE_FROM
              value: "kafka:ackproxy.audit"
            - name: ACKPROXY_VALIDATE_DLQ_PREFIX
              value: "dlq."
          ports:
            - {name: ackproxy-admin, containerPort: 9464}
          startupProbe: # until the page has read its topic, or the brokers say that no sidecar has created it yet
            httpGet: {path: /readyz, port: ackproxy-admin}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 1800
          readinessProbe: # not /readyz: later, the page stays up to say that it cannot read
            httpGet: {path: /livez, port: ackproxy-admin}
          resources: {"limits":{"memory":"512Mi"},"requests":{"cpu":"100m","memory":"128Mi"}}
          volumeMounts:
            - {name: audit, mountPath: /secrets/audit, readOnly: true}
      volumes:
        - name: audit
          secret: {secretName: "audit-reader"}
---
# Source: ackproxy-inject/templates/policy.yaml
# Adds ackproxy to pods as a native sidecar. The API server applies this policy; no webhook runs.
#   pod label ackproxy.io/inject: "true"          this pod
#   namespace label ackproxy.io/inject: "true"    all pods there that name Kafka, except those with the label "false"
# The command ackproxy inject does the same for manifests. Change both together.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: ackproxy-inject
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  failurePolicy: Fail
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  matchConditions:
    - name: not-yet
      expression: "!(object.spec.containers + object.spec.?initContainers.orValue([])).exists(c, c.name == 'ackproxy')"
    - name: own-network # the sidecar's ports would be ports of the node
      expression: "!object.spec.?hostNetwork.orValue(false)"
  variables:
    - name: sidecar
      expression: >-
        {
          "args": dyn(["run", "-c", "/etc/ackproxy/config.yaml"]),
          "env": dyn([{"name": dyn("ACKPROXY_ADMIN_LISTEN"), "value": dyn(":9464")}, {"name": dyn("ACKPROXY_AUDIT_ACQUISITIONS"), "value": dyn("false")}, {"name": dyn("ACKPROXY_AUDIT_DEFAULT_FORMAT"), "value": dyn("envelope")}, {"name": dyn("ACKPROXY_AUDIT_EXTRA_SINK"), "value": dyn("{\"cluster\":{\"bootstrap\":[\"audit-kafka:9093\"],\"sasl\":{\"mechanism\":\"SCRAM-SHA-512\",\"password_file\":\"/secrets/audit/password\",\"username\":\"audit-writer\"},\"tls\":{}},\"create\":{\"partitions\":24},\"topic\":\"ackproxy.audit\",\"type\":\"kafka\"}")}, {"name": dyn("ACKPROXY_AUDIT_STDOUT"), "value": dyn("unsent")}, {"name": dyn("ACKPROXY_DRAIN_TIMEOUT"), "value": dyn("10s")}, {"name": dyn("ACKPROXY_EXTRA_POLICY"), "value": dyn("{\"name\":\"dlq\",\"builtin\":\"dlq\",\"config\":{\"cluster\":{\"sasl\":{\"mechanism\":\"SCRAM-SHA-512\",\"password_file\":\"/secrets/dlq/password\",\"username\":\"dlq\"}},\"create\":{},\"spool\":{\"max_bytes\":\"2GiB\"}}}")}, {"name": dyn("ACKPROXY_LISTEN_BOOTSTRAP"), "value": dyn("127.0.0.1:19092")}, {"name": dyn("ACKPROXY_PROTOCOL_MAX_IN_FLIGHT"), "value": dyn("64")}, {"name": dyn("ACKPROXY_STATE_DIR"), "value": dyn("/var/lib/ackproxy")}, {"name": dyn("ACKPROXY_STATE_EPHEMERAL"), "value": dyn("true")}]),
          "envFrom": dyn([{"secretRef": dyn({"name": dyn("aws")})}]),
          "image": dyn("registry.example.com/ackproxy@sha256:0000000000000000000000000000000000000000000000000000000000000000"),
          "imagePullPolicy": dyn("Always"),
          "livenessProbe": dyn({"failureThreshold": dyn(3), "httpGet": dyn({"path": dyn("/livez"), "port": dyn("ackproxy-admin")}), "periodSeconds": dyn(10)}),
          "name": dyn("ackproxy"),
          "securityContext": dyn({"allowPrivilegeEscalation": dyn(false), "capabilities": dyn({"drop": dyn(["ALL"])}), "readOnlyRootFilesystem": dyn(true), "runAsGroup": dyn(19092), "runAsNonRoot": dyn(true), "runAsUser": dyn(19092), "seccompProfile": dyn({"type": dyn("RuntimeDefault")})}),
          "startupProbe": dyn({"failureThreshold": dyn(60), "httpGet": dyn({"path": dyn("/readyz"), "port": dyn("ackproxy-admin")}), "periodSeconds": dyn(1)}),
          "volumeMounts": dyn([{"mountPath": dyn("/var/lib/ackproxy"), "name": dyn("ackproxy-state")}, {"mountPath": dyn("/etc/ackproxy"), "name": dyn("ackproxy-pod"), "readOnly": dyn(true)}, {"mountPath": dyn("/var/run/secrets/kubernetes.io/serviceaccount"), "name": dyn("ackproxy-state"), "readOnly": dyn(true), "subPath": dyn("no-token")}, {"mountPath": dyn("/secrets/audit"), "name": dyn("ackproxy-audit"), "readOnly": dyn(true)}, {"mountPath": dyn("/secrets/dlq"), "name": dyn("ackproxy-dlq"), "readOnly": dyn(true)}]),
        }
    - name: own
      expression: "object.metadata.?annotations.orValue({})"
    - name: inherited
      expression: "namespaceObject.metadata.?annotations.orValue({})"
    - name: said
      expression: >-
        (variables.own.map(k, k) + variables.inherited.map(k, k)).filter(k, k.contains('ackproxy.io/')).distinct()
        .transformMapEntry(i, k, {k: variables.own[?k].or(variables.inherited[?k]).orValue('')})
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
        && !sets.intersects(a.findAll(r'[^,\s/]+:[0-9]+'), variables.literals[0].findAll(r'[^,\s/]+:[0-9]+')))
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
        variables.kafka.findAll(r'[^,\s/]+:[0-9]+')
    - name: sourcesByContainer # the entries of envFrom that may have the address
      expression: "object.spec.containers.map(c, c.?envFrom.orValue([]).filter(f, variables.variable.startsWith(f.?prefix.orValue('')))).filter(s, s != [])"
    - name: servesTLS # the user has given the sidecar a certificate, so the application may keep its TLS
      expression: >-
        false || 'set.ackproxy.io/listen.tls.cert' in variables.said || variables.config.matches(r'(?m)^listen:.*(\n([ #].*)?)*\btls:')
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
    - name: likelyNames
      expression: >-
        object.spec.containers.map(c, c.?env.orValue([]).filter(e, e.name != variables.variable
        && !e.?value.orValue('').startsWith('http') && !e.?value.orValue('').startsWith('$(')
        && (e.name.matches('(?i)(bootstrap.?servers?|kafka.*(brokers?|broker.?list|bootstrap|servers?|hosts?|urls?|addr(ess)?))$')
          || e.?value.orValue('').contains(':9092') && e.value.matches(r'^[\w.-]+:9092(,|$)'))).map(e, string(e.name))).flatten().distinct().sort()
    - name: spring # overrides the configuration files of Spring Boot, and so every variable that those refer to
      expression: "'SPRING_KAFKA_BOOTSTRAP_SERVERS'"
    - name: knownBrokers # that the sidecar stands in for
      expression: >-
        (variables.literals + [string(variables.said[?'set.ackproxy.io/upstream.bootstrap'].orValue(variables.upstream != '' ? variables.upstream
        : ""))]).join(' ').lowerAscii().findAll(r'(\[[\w:]+\]|[\w.-]+):[0-9]+').distinct()
    - name: copies # [container, variable] for each other variable with those brokers, or that is written as the selected one is
      expression: >-
        variables.hosts || variables.given == [] && variables.knownBrokers == [] ? [] : object.spec.containers.map(c, c.?env.orValue([]).filter(e, e.name != variables.variable
        && (has(e.valueFrom) ? variables.given.exists(g, has(g.valueFrom) && g.valueFrom == e.valueFrom)
          : has(e.value) && e.value != '' && (variables.given.exists(g, g.?value.orValue('') == e.value)
            || e.value.contains(':') && sets.intersects(e.value.lowerAscii().findAll(r'(\[[\w:]+\]|[\w.-]+):[0-9]+'), variables.knownBrokers))))
        .map(e, [string(c.name), string(e.name)])).flatten()
    - name: springCopies # containers whose variable for Spring has those brokers
      expression: "variables.copies.filter(p, p[1] == variables.spring).map(p, string(p[0]))"
    - name: brokersMayUseTLS
      expression: >-
        variables.said[?'set.ackproxy.io/upstream.tls.enabled'].orValue("") == 'true'
        || false
        || ['ackproxy.io/ca', 'ackproxy.io/client-cert', 'set.ackproxy.io/kafka_client.properties'].exists(k, variables.said[?k].orValue('') != '')
        || variables.protocol.matches('(?i)^(sasl[_-]?)?ssl$') || variables.config.matches(r'\b(tls|kafka_client):') || variables.kafka.matches(r'(?i)(ssl|tls)[^,\s]*://')
    - name: springEnvironments # for each container: [name, normalized name, value] of the variables with a protocol or an address
      expression: >-
        object.spec.containers.filter(c, c.name in variables.springCopies).map(c, c.env
          .filter(e, e.name == variables.protocolVariable || e.name.matches('(?i)(protocol|servers)$'))
          .map(e, [string(e.name), string(e.name).upperAscii().replace('_', '').replace('.', ''), string(e.?value.orValue(''))]))
    - name: convertibleNames # variables whose protocol changes if Spring is redirected
      expression: >-
        'ackproxy.io/protocol-variable' in variables.said ? [variables.protocolVariable] : variables.springEnvironments
        .map(env, env.filter(e, (variables.usualPrefixes + variables.springPrefixes).exists(s, s + 'SECURITYPROTOCOL' == e[1])).map(e, string(e[0]))).flatten()
    - name: springProtocols # for each container: the protocols of Spring's clients that have no address of their own
      expression: >-
        variables.springEnvironments.map(env, env.filter(e, e[1].matches('^SPRINGKAFKA(PROPERTIES)?SECURITYPROTOCOL$') || (e[1].matches('^SPRINGKAFKA.*SECURITYPROTOCOL$')
          && !env.exists(a, a[1] == e[1].replace('PROPERTIES', '').replace('SECURITYPROTOCOL', 'BOOTSTRAPSERVERS')))))
    # Without a general variable, the protocol is in a file that the injection cannot change
    - name: springBecomesPlaintext # for each container
      expression: >-
        variables.springProtocols.map(env,
          (env.exists(e, e[1].matches('^SPRINGKAFKA(PROPERTIES)?SECURITYPROTOCOL$'))
            || (variables.protocol != '' && variables.protocolVariable.upperAscii().replace('_', '').replace('.', '').matches('^SPRINGKAFKA(PROPERTIES)?SECURITYPROTOCOL$')))
          && env.all(e, e[2].matches('(?i)^(sasl[_-]?)?plaintext$') || variables.convertibleNames.exists(n, e[2] == '$(' + n + ')')
            || (e[0] in variables.convertibleNames && (variables.protocol != '' || (e[2] != '' && !e[2].contains('$('))))))
    - name: springKeepsTLS
      expression: >-
        'ackproxy.io/variable' in variables.said && !variables.servesTLS && variables.springEnvironments.exists(i, env,
          !variables.springBecomesPlaintext[i] && (variables.brokersMayUseTLS
            || env.exists(e, e[2].matches('(?i)^(sasl[_-]?)?ssl$') && (e[0] in variables.convertibleNames || e in variables.springProtocols[i]))))
    - name: springContainers # their variable for Spring is redirected
      expression: "variables.springCopies.filter(c, !variables.springKeepsTLS)"
    - name: springValues # of the other containers
      expression: >-
        variables.hosts || variables.variable == variables.spring ? [] : object.spec.containers.filter(c, !(c.name in variables.springCopies))
        .map(c, c.?env.orValue([]).filter(e, e.name == variables.spring).map(e, string(e.?value.orValue('')))).flatten().filter(v, v != '$(' + variables.variable + ')')
    - name: springElsewhere # those of them that name other brokers
      expression: >-
        variables.springValues.filter(v, variables.knownBrokers != [] && v.lowerAscii().findAll(r'(\[[\w:]+\]|[\w.-]+):[0-9]+') != [])
    - name: bypassing
      expression: "variables.copies.map(p, string(p[1])).filter(n, n != variables.spring).distinct().sort()"
    - name: candidates # for ackproxy.io/variable
      expression: >-
        variables.hosts || variables.given != [] || variables.springCopies != [] ? [] : variables.knownBrokers == [] ? variables.likelyNames : variables.bypassing
    - name: inArgumentOrInit # an argument, or a variable of an init container, has those brokers
      expression: >-
        (object.spec.containers.map(c, c.?command.orValue([]) + c.?args.orValue([])) + object.spec.?initContainers.orValue([]).map(c, c.?env.orValue([]).map(e, e.?value.orValue(''))))
        .flatten().exists(t, t.contains(':') && sets.intersects(t.lowerAscii().findAll(r'(\[[\w:]+\]|[\w.-]+):[0-9]+'), variables.knownBrokers))
    - name: variableWarnings
      expression: >-
        (variables.candidates != [] ? ['the address of Kafka seems to be in ' + variables.candidates.join(', ') + '. To use the sidecar, set the annotation ackproxy.io/variable: ' + variables.candidates[0]]
          : variables.bypassing != [] ? ['the address of Kafka is also in ' + variables.bypassing.join(', ') + ', which bypasses the sidecar. In env, write $(' + variables.variable + ') in its place'] : [])
        + (size(variables.springValues) > size(variables.springElsewhere) && !(variables.spring in variables.candidates)
          ? [variables.spring + ' cannot be compared with ' + variables.variable + ', so Spring may bypass the sidecar. If both name the same brokers, set it to $(' + variables.variable + ') in env'] : [])
        + (variables.springElsewhere != []
          ? [variables.spring + ' has another address than ' + variables.variable + ', so Spring bypasses the sidecar. If both name the same cluster, set it to $(' + variables.variable + ') in env'] : [])
        + (variables.springKeepsTLS
          ? [variables.spring + ' was not changed, because a Spring client may keep TLS. Only clients that read ' + variables.variable + ' use the sidecar. To redirect all of them, set their protocol only in SPRING_KAFKA_SECURITY_PROTOCOL'] : [])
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
    - name: ca # [secret or configmap, its name], and perhaps the key
      expression: "variables.said[?'ackproxy.io/ca'].orValue('').split('/')"
    - name: cert # [secret, its name], and perhaps one key or two
      expression: "variables.said[?'ackproxy.io/client-cert'].orValue('').split('/')"
    - name: certStem
      expression: "variables.cert.size() > 2 && variables.cert[2].endsWith('.crt') ? variables.cert[2].substring(0, size(variables.cert[2]) - 4) : 'tls'"
    - name: certFiles # the certificate and its private key
      expression: "(variables.cert.size() == 4 ? [variables.cert[2], variables.cert[3]] : [variables.certStem + '.crt', variables.certStem + '.key']).map(f, '/secrets/client/' + f)"
    - name: rules # as ca
      expression: "variables.said[?'ackproxy.io/rules'].orValue('').split('/')"
    - name: mounts # [directory in /secrets, secret or configmap, its name]
      expression: >-
        (variables.ca.size() < 2 ? [] : [['kafka'] + variables.ca]) + (variables.cert.size() < 2 ? [] : [['client'] + variables.cert])
        + (variables.rules.size() < 2 ? [] : [['rules'] + variables.rules])
    - name: pullSecrets
      expression: >-
        ('registry,' + variables.said[?'ackproxy.io/image-pull-secrets'].orValue('')).findAll(r'[^,\s]+').distinct()
        .filter(s, !object.spec.?imagePullSecrets.orValue([]).exists(p, p.?name.orValue('') == s))
    # Pairs of a variable's name without ACKPROXY_, and its value. A default port that the application declares moves to the next free one. The annotation
    # set.ackproxy.io/drain.timeout becomes ACKPROXY_DRAIN_TIMEOUT
    - name: settings
      expression: >-
        variables.sidecar.env.map(e, [string(e.name).substring(9), string(e.value)])
        + (variables.upstream == '' ? [] : [['UPSTREAM_BOOTSTRAP', string(variables.upstream)]])
        + [7, 6, 5, 4, 3, 2, 1, 0].filter(n, !(9464 + n in variables.taken)).map(n, ['ADMIN_LISTEN', ":" + string(9464 + n)])
        + [7, 6, 5, 4, 3, 2, 1, 0].filter(n, !(19092 + n in variables.taken)).map(n, ['LISTEN_BOOTSTRAP', "127.0.0.1:" + string(19092 + n)])
        + (variables.ca.size() >= 2 || variables.cert.size() >= 2 || variables.speaksTLS ? [['UPSTREAM_TLS_ENABLED', 'true']] : [])
        + (variables.ca.size() < 2 ? [] : [['UPSTREAM_TLS_CA', '/secrets/kafka/' + variables.ca[?2].orValue('ca.crt')]])
        + (variables.cert.size() < 2 ? [] : [['UPSTREAM_TLS_CERT', variables.certFiles[0]], ['UPSTREAM_TLS_KEY', variables.certFiles[1]]])
        + (variables.rules.size() < 2 ? [] : [['RULES', '/secrets/rules/' + variables.rules[?2].orValue('rules.yaml')]])
        + (variables.hosts ? variables.brokers.map(b, ['LISTEN_BOOTSTRAP', '127.0.0.1' + b.substring(b.lastIndexOf(':'))]) : [])
        + [['DRAIN_GRACE_PERIOD', string(object.spec.?terminationGracePeriodSeconds.orValue(30)) + 's']]
        + variables.said.map(k, k).filter(k, k.startsWith('set.ackproxy.io/')).sort().map(k, [k.substring(16).replace('.', '_').upperAscii(), string(variables.said[k])])
    - name: names
      expression: "variables.settings.map(s, string(s[0]))"
    - name: setting # values by name; the last one wins
      expression: "variables.names.distinct().transformMapEntry(i, n, {n: string(variables.settings[variables.names.lastIndexOf(n)][1])})"
    - name: image
      expression: "string(variables.said[?'ackproxy.io/image'].orValue(variables.sidecar.image))"
    - name: sources # [configMapKeyRef or secretKeyRef, name, key] for each entry of envFrom that may have Kafka's address. Of two equal ones, the last stays
      expression: >-
        ('UPSTREAM_BOOTSTRAP' in variables.setting || variables.given != [] ? [] : variables.sourcesByContainer.flatten()).map(f, [
          has(f.configMapRef) ? 'configMapKeyRef' : 'secretKeyRef', string(has(f.configMapRef) ? f.configMapRef.name : f.secretRef.name),
          variables.variable.substring(size(f.?prefix.orValue('')))]).reverse().distinct().reverse()
    # Several sources get numbered variables, of which ackproxy takes the last that is set. If none is, the entry without a number remains: its value is the
    # name of the application's variable, which ackproxy refuses with an error that names it.
    - name: env
      expression: >-
        (size(variables.sources) > 1 ? [{'name': dyn('ACKPROXY_UPSTREAM_BOOTSTRAP'), 'value': dyn(variables.variable)}] : [])
        + variables.sources.transformList(i, s, {'name': dyn('ACKPROXY_UPSTREAM_BOOTSTRAP' + (size(variables.sources) > 1 ? '_' + string(i + 1) : '')),
          'valueFrom': dyn({s[0]: {'name': dyn(s[1]), 'key': dyn(s[2]), 'optional': dyn(size(variables.sources) > 1)}})})
        + variables.names.distinct().map(n, {'name': dyn('ACKPROXY_' + n), 'value': dyn(variables.setting[n])})
    - name: address
      expression: "'127.0.0.1:' + variables.setting['LISTEN_BOOTSTRAP'].find('[0-9]+$')"
    - name: admin
      expression: "int(variables.setting['ADMIN_LISTEN'].find('[0-9]+$'))"
    - name: policies
      expression: "variables.config + ' ' + variables.setting[?'EXTRA_POLICY'].orValue('')"
    # An upper bound in MiB for the files that the settings add: 1 GiB for each spool, and every max_bytes. CEL cannot parse YAML, and a size limit that is too
    # high reserves nothing
    - name: extraDisk
      expression: >-
        ([1024 * size(variables.policies.findAll(r'(?:builtin|stock)\W+dlq'))]
        + (variables.policies + variables.names.distinct().filter(n, n.endsWith('_MAX_BYTES')).map(n, ' max_bytes: ' + variables.setting[n]).join())
          .findAll(r'max_bytes\W+[0-9]+ *([KMG]iB)?').map(m, (quantity(m.find('[0-9]+') + m.find('[KMG]i')).asInteger() + 1048575) / 1048576)).sum()
    - name: quantities # by the annotation's name; empty if it is not set, or not valid
      expression: >-
        ['cpu-request', 'cpu-limit', 'memory-request', 'memory-limit'].transformMapEntry(i, k, {k:
          variables.said[?('ackproxy.io/' + k)].orValue('') == 'none' || variables.said[?('ackproxy.io/' + k)].orValue('').matches(r'^[0-9]{1,12}([.][0-9]{1,3})?(m|k|[MGT]|[KMGT]i)?$')
          ? string(variables.said['ackproxy.io/' + k]) : ''})
    - name: defaults
      expression: >-
        {
          'cpu-request': "50m", 'cpu-limit': "",
          'memory-request': "64Mi", 'memory-limit': "1Gi",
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
          : (isQuantity(variables.quantities[n + '-request']) && isQuantity(variables.defaults[n + '-limit']) && quantity(variables.quantities[n + '-request']).isGreaterThan(quantity(variables.defaults[n + '-limit'])))
            ? variables.quantities[n + '-request'] : variables.defaults[n + '-limit']})
    - name: wanted
      expression: >-
        ['cpu', 'memory'].transformMapEntry(i, n, {n:
          variables.quantities[n + '-request'] != '' ? variables.quantities[n + '-request'] : n in variables.podResources ? 'none' : variables.defaults[n + '-request']})
    - name: requests # Kubernetes would raise a missing request to the limit
      expression: >-
        ['cpu', 'memory'].transformMapEntry(i, n, {n:
          variables.wanted[n] == 'none' ? (variables.limits[n] == '' ? '' : '0')
          : (isQuantity(variables.wanted[n]) && isQuantity(variables.limits[n]) && quantity(variables.wanted[n]).isGreaterThan(quantity(variables.limits[n]))) ? variables.limits[n] : variables.wanted[n]})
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
          && ['cpu', 'memory'].exists(n, variables.limits[n] == '' || (isQuantity(variables.limits[n]) && isQuantity(variables.requests[n]) && quantity(variables.limits[n]).isGreaterThan(quantity(variables.requests[n]))))
          ? ['the sidecar makes this Guaranteed pod Burstable. To keep the class, set ackproxy.io/cpu-request and cpu-limit to one value, and memory-request and memory-limit to one value'] : [])
        + variables.said.map(k, k).filter(k, k.startsWith('ackproxy.io/') && !(k.substring(12) in ['ca', 'client-cert', 'config', 'cpu-limit', 'cpu-request', 'hosts', 'image', 'image-pull-secrets',
          'marked-safe-to-evict', 'memory-limit', 'memory-request', 'original-env', 'protocol', 'protocol-variable', 'rules', 'sidecar-hosts', 'upstream', 'variable', 'warnings']))
          .sort().map(k, 'the annotation ' + k + ' is not known, and has no effect. Check its spelling')
    - name: skipped
      expression: "!variables.labelled && variables.upstream == '' && variables.given == []"
    # Any other emptyDir keeps the cluster autoscaler from removing the node. With dlq, ours can hold the only copy of a dead letter
    - name: safeVolumes
      expression: "string(variables.own[?'cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes'].orValue(''))"
    - name: annotations # to add to the pod
      expression: >-
        variables.skipped ? (variables.candidates == [] ? []
          : [['ackproxy.io/warnings', 'no sidecar was added, but ' + 'the address of Kafka seems to be in ' + variables.candidates.join(', ') + '. To use the sidecar, set the annotation ackproxy.io/variable: ' + variables.candidates[0]]]) :
        ('ackproxy.io/config' in variables.own || variables.config == '' ? [] : [['ackproxy.io/config', variables.config]])
        + (variables.warnings == [] ? [] : [['ackproxy.io/warnings', variables.warnings.join('; ')]])
        + (variables.policies.contains('dlq') || 'ackproxy-state' in variables.safeVolumes.split(',') ? [] : [
          ['cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes', (variables.safeVolumes == '' ? '' : variables.safeVolumes + ',') + 'ackproxy-state'],
          ['ackproxy.io/marked-safe-to-evict', 'true']])
  # This must be a single patch: if one mutation adds an empty list, the next one does not see it. Parts of the pod are moved with "copy", because not every
  # version of Kubernetes can convert a part of an object to a JSON value. New variables of the application come first, because $(NAME) sees only the
  # entries before it.
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          (variables.skipped ? [] :
          (has(object.spec.initContainers) ? [] : [JSONPatch{op: 'add', path: '/spec/initContainers', value: []}])
          + (has(object.spec.volumes) ? [] : [JSONPatch{op: 'add', path: '/spec/volumes', value: []}])
          + [
            JSONPatch{op: 'add', path: '/spec/initContainers/0', value: variables.sidecar},
            JSONPatch{op: 'add', path: '/spec/initContainers/0/restartPolicy', value: 'Always'},
            JSONPatch{op: 'add', path: '/spec/initContainers/0/image', value: variables.image},
            JSONPatch{op: 'add', path: '/spec/initContainers/0/env', value: variables.env},
            JSONPatch{op: 'add', path: '/spec/initContainers/0/ports', value: [{'name': dyn('ackproxy-admin'), 'containerPort': dyn(variables.admin)}]}
          ]
          + [JSONPatch{op: 'add', path: '/spec/initContainers/0/resources', value: {"limits": dyn({}), "requests": dyn({})}}]
          + ['cpu', 'memory'].filter(n, variables.requests[n] != '').map(n, JSONPatch{op: 'add', path: '/spec/initContainers/0/resources/requests/' + n, value: variables.requests[n]})
          + ['cpu', 'memory'].filter(n, variables.limits[n] != '').map(n, JSONPatch{op: 'add', path: '/spec/initContainers/0/resources/limits/' + n, value: variables.limits[n]})
          + [{"emptyDir": dyn({"sizeLimit": dyn("1Gi")}), "name": dyn("ackproxy-state")}, {"downwardAPI": dyn({"items": dyn([{"fieldRef": dyn({"fieldPath": dyn("metadata.annotations['ackproxy.io/config']")}), "path": dyn("config.yaml")}, {"fieldRef": dyn({"fieldPath": dyn("metadata.annotations['ackproxy.io/sidecar-hosts']")}), "path": dyn("hosts")}])}), "name": dyn("ackproxy-pod")}, {"name": dyn("ackproxy-audit"), "secret": dyn({"optional": dyn(true), "secretName": dyn("audit-writer")})}, {"name": dyn("ackproxy-dlq"), "secret": dyn({"optional": dyn(true), "secretName": dyn("dlq-writer")})}].map(v, JSONPatch{op: 'add', path: '/spec/volumes/-', value: v})
          + (variables.extraDisk == 0 ? [] : [JSONPatch{op: 'replace', path: '/spec/volumes/' + string(size(object.spec.?volumes.orValue([]))) + '/emptyDir/sizeLimit',
            value: string(int(quantity('1Gi').asApproximateFloat()) / 1048576 + variables.extraDisk) + 'Mi'}])
          + ('UPSTREAM_BOOTSTRAP' in variables.setting || variables.places == [] ? [] : [
            JSONPatch{op: 'copy', from: variables.places[0], path: '/spec/initContainers/0/env/0'},
            JSONPatch{op: 'replace', path: '/spec/initContainers/0/env/0/name', value: 'ACKPROXY_UPSTREAM_BOOTSTRAP'}])
          + variables.mounts.map(m, [
            JSONPatch{op: 'add', path: '/spec/initContainers/0/volumeMounts/-', value: {'name': dyn('ackproxy-' + m[0]), 'mountPath': dyn('/secrets/' + m[0]), 'readOnly': dyn(true)}},
            JSONPatch{op: 'add', path: '/spec/volumes/-', value: m[1] == 'secret'
              ? {'name': dyn('ackproxy-' + m[0]), 'secret': dyn({'secretName': dyn(m[2]), 'optional': dyn(true)})}
              : {'name': dyn('ackproxy-' + m[0]), 'configMap': dyn({'name': dyn(m[2]), 'optional': dyn(true)})}}]).flatten()
          + (variables.pullSecrets == [] || has(object.spec.imagePullSecrets) ? [] : [JSONPatch{op: 'add', path: '/spec/imagePullSecrets', value: []}])
          + variables.pullSecrets.map(s, JSONPatch{op: 'add', path: '/spec/imagePullSecrets/-', value: {'name': s}})
          + (!variables.hosts ? [] : (has(object.spec.hostAliases) ? [] : [JSONPatch{op: 'add', path: '/spec/hostAliases', value: []}]) + [
            JSONPatch{op: 'add', path: '/spec/hostAliases/-', value: {'ip': dyn('127.0.0.1'), 'hostnames': dyn(variables.brokers.map(b, b.substring(0, b.lastIndexOf(':'))))}},
            JSONPatch{op: 'add', path: '/spec/initContainers/0/volumeMounts/-',
              value: {'name': dyn('ackproxy-pod'), 'mountPath': dyn('/etc/hosts'), 'subPath': dyn('hosts'), 'readOnly': dyn(true)}}])
          + (variables.hosts ? [] : variables.places.map(p, JSONPatch{op: 'replace', path: p, value: {'name': variables.variable, 'value': variables.address}}))
          + object.spec.containers.transformList(i, c, c.name in variables.springContainers, c.env.transformList(j, e, e.name == variables.spring,
              JSONPatch{op: 'replace', path: '/spec/containers/' + string(i) + '/env/' + string(j), value: {'name': variables.spring, 'value': variables.address}})).flatten()
          + object.spec.containers.transformList(i, c, c.name in variables.clientNames,
              c.?env.orValue([]).transformList(j, e, e.name in variables.protocolNames && (variables.protocol != '' || has(e.value) && !e.value.contains('$(')),
                JSONPatch{op: 'replace', path: '/spec/containers/' + string(i) + '/env/' + string(j),
                  value: {'name': string(e.name), 'value': (variables.protocol != '' ? string(variables.protocol) : string(e.value)).replace('SSL', 'PLAINTEXT').replace('ssl', 'plaintext').replace('Ssl', 'Plaintext')}})
              + (has(c.env) ? [] : [JSONPatch{op: 'add', path: '/spec/containers/' + string(i) + '/env', value: []}])
              + ((variables.protocol == '' || c.?env.orValue([]).exists(e, e.name in variables.protocolNames) ? []
                  : [{'name': string(variables.protocolVariable), 'value': variables.protocol.replace('SSL', 'PLAINTEXT').replace('ssl', 'plaintext').replace('Ssl', 'Plaintext')}])
                + (variables.hosts || c.?env.orValue([]).exists(e, e.name == variables.variable) ? [] : [{'name': string(variables.variable), 'value': string(variables.address)}]))
                .map(e, JSONPatch{op: 'add', path: '/spec/containers/' + string(i) + '/env/0', value: e})).flatten())
          + (variables.annotations == [] || has(object.metadata.annotations) ? [] : [JSONPatch{op: 'add', path: '/metadata/annotations', value: {}}])
          + variables.annotations.map(a, JSONPatch{op: 'add', path: '/metadata/annotations/' + a[0].replace('/', '~1'), value: a[1]})
---
# Source: ackproxy-inject/templates/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: ackproxy-inject-pod
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  policyName: ackproxy-inject
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: ["kube-system","monitoring"]}
    objectSelector:
      matchLabels: {ackproxy.io/inject: "true"}
---
# Source: ackproxy-inject/templates/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata:
  name: ackproxy-inject-namespace
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  policyName: ackproxy-inject
  matchResources:
    namespaceSelector:
      matchLabels: {ackproxy.io/inject: "true"}
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: ["kube-system","monitoring"]}
    objectSelector:
      matchExpressions:
        - {key: ackproxy.io/inject, operator: NotIn, values: ["true", "false"]}
---
# Source: ackproxy-inject/templates/check.yaml
# Refuses pods whose sidecar could not work, and says why. Otherwise such a pod would wait forever, or bypass ackproxy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ackproxy-check
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  variables:
    - name: own
      expression: "object.metadata.?annotations.orValue({})"
    - name: inherited
      expression: "namespaceObject.metadata.?annotations.orValue({})"
    - name: said
      expression: >-
        (variables.own.map(k, k) + variables.inherited.map(k, k)).filter(k, k.contains('ackproxy.io/')).distinct()
        .transformMapEntry(i, k, {k: variables.own[?k].or(variables.inherited[?k]).orValue('')})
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
    - name: quantities # by the annotation's name; empty if it is not set, or not valid
      expression: >-
        ['cpu-request', 'cpu-limit', 'memory-request', 'memory-limit'].transformMapEntry(i, k, {k:
          variables.said[?('ackproxy.io/' + k)].orValue('') == 'none' || variables.said[?('ackproxy.io/' + k)].orValue('').matches(r'^[0-9]{1,12}([.][0-9]{1,3})?(m|k|[MGT]|[KMGT]i)?$')
          ? string(variables.said['ackproxy.io/' + k]) : ''})
    - name: likelyNames
      expression: >-
        object.spec.containers.map(c, c.?env.orValue([]).filter(e, e.name != variables.variable
        && !e.?value.orValue('').startsWith('http') && !e.?value.orValue('').startsWith('$(')
        && (e.name.matches('(?i)(bootstrap.?servers?|kafka.*(brokers?|broker.?list|bootstrap|servers?|hosts?|urls?|addr(ess)?))$')
          || e.?value.orValue('').contains(':9092') && e.value.matches(r'^[\w.-]+:9092(,|$)'))).map(e, string(e.name))).flatten().distinct().sort()
    - name: sidecar # made by ackproxy-inject. Sidecars that users wrote by hand are not checked
      expression: "object.spec.?initContainers.orValue([]).filter(c, c.name == 'ackproxy' && c.?ports.orValue([]).exists(p, p.?name.orValue('') == 'ackproxy-admin'))"
    - name: kafka
      expression: "variables.sidecar.map(c, c.env.filter(e, e.name.startsWith('ACKPROXY_UPSTREAM_BOOTSTRAP'))).flatten()"
    - name: env # the application's variables
      expression: "variables.sidecar == [] ? [] : object.spec.containers.map(c, c.?env.orValue([])).flatten()"
    - name: values # values of the variable with Kafka's address. There are several if two containers name different clusters
      expression: "variables.env.filter(e, e.name == variables.variable).map(e, e.?value.orValue('')).distinct()"
  validations:
    - expression: "!variables.labelled || !object.spec.?hostNetwork.orValue(false)"
      message: "ackproxy: this pod uses the network of its node, so the sidecar would take ports of the node. Remove hostNetwork, or the label ackproxy.io/inject"
    - expression: "variables.sidecar == [] || variables.kafka != [] || variables.own[?'ackproxy.io/config'].orValue('').contains('upstream:')"
      messageExpression: >-
        variables.likelyNames != [] ? 'ackproxy: ' + variables.variable + ' is missing, but ' + 'the address of Kafka seems to be in ' + variables.likelyNames.join(', ') + '. To use the sidecar, set the annotation ackproxy.io/variable: ' + variables.likelyNames[0]
        : 'ackproxy: the address of Kafka is missing. Set ' + variables.variable + ' in the container of the application, or the annotation ackproxy.io/upstream on the pod or its namespace'
    - expression: "!variables.kafka.exists(e, e.?value.orValue('').contains('$('))"
      messageExpression: "'ackproxy: ' + variables.variable + ' refers to other variables, which the sidecar does not have. Set the annotation ackproxy.io/upstream'"
    - expression: >-
        variables.kafka.exists(e, has(e.valueFrom))
        || variables.kafka.all(e, e.?value.orValue('').matches(r'[$]|^[,\s]*(([\w%.+-]*://)?[^,;\s/]+:[0-9]+/?([,\s]+|$))+$'))
      message: "ackproxy: the address of Kafka is not a list of host:port. Write it as in kafka-1:9092,kafka-2:9092"
    - expression: "variables.values.size() < 2 || variables.said[?'ackproxy.io/hosts'].orValue('') == 'true'"
      messageExpression: "'ackproxy: ' + variables.variable + ' names two Kafka clusters, but a sidecar serves only one. Set the annotation ackproxy.io/upstream for all containers, or ackproxy.io/variable to another name'"
    - expression: "variables.said[?'ackproxy.io/hosts'].orValue('') != 'true' || variables.upstream != ''"
      message: "ackproxy: ackproxy.io/hosts needs the annotation ackproxy.io/upstream, with the same address as in the configuration of the application"
    - expression: "variables.protocol.matches('(?i)^((sasl[_-]?)?(ssl|plaintext))?$')"
      message: "ackproxy: ackproxy.io/protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, in the spelling of the application"
    - expression: "variables.said[?'ackproxy.io/ca'].orValue('').matches('^((secret|configmap)/[^/]+(/[.]?[A-Za-z0-9_-][A-Za-z0-9_.-]*)?)?$')"
      message: "ackproxy: ackproxy.io/ca must be secret/NAME or configmap/NAME, with the CA of the brokers as ca.crt. For another key, append /KEY"
    - expression: "variables.said[?'ackproxy.io/client-cert'].orValue('').matches('^(secret/[^/]+(/[^/]+[.]crt|(/[.]?[A-Za-z0-9_-][A-Za-z0-9_.-]*){2})?)?$')"
      message: "ackproxy: ackproxy.io/client-cert must be secret/NAME for tls.crt and tls.key, or secret/NAME/user.crt for user.crt and user.key. For other keys, write secret/NAME/CERTIFICATE/PRIVATE_KEY"
    - expression: "variables.said[?'ackproxy.io/rules'].orValue('').matches('^((secret|configmap)/[^/]+(/[.]?[A-Za-z0-9_-][A-Za-z0-9_.-]*)?)?$')"
      message: "ackproxy: ackproxy.io/rules must be configmap/NAME or secret/NAME, with the rules as rules.yaml. For another key, append /KEY"
    - expression: >-
        !variables.sidecar.exists(c, c.env.exists(e, e.name in ['ACKPROXY_ADMIN_LISTEN', 'ACKPROXY_LISTEN_BOOTSTRAP']
        && variables.taken.exists(n, e.?value.orValue('').endsWith(':' + string(n)))))
      message: "ackproxy: the application declares a port that the sidecar is told to use. Change set.ackproxy.io/admin.listen or set.ackproxy.io/listen.bootstrap"
    - expression: "variables.sidecar == [] || variables.said[?'ackproxy.io/cpu-request'].orValue('') == variables.quantities['cpu-request']"
      message: "ackproxy: ackproxy.io/cpu-request must be a quantity, such as 100m for cpu or 128Mi for memory, or none"
    - expression: "variables.sidecar == [] || variables.said[?'ackproxy.io/cpu-limit'].orValue('') == variables.quantities['cpu-limit']"
      message: "ackproxy: ackproxy.io/cpu-limit must be a quantity, such as 100m for cpu or 128Mi for memory, or none"
    - expression: >-
        variables.sidecar == []
        || !(isQuantity(variables.quantities['cpu-request']) && isQuantity(variables.quantities['cpu-limit']) && quantity(variables.quantities['cpu-request']).isGreaterThan(quantity(variables.quantities['cpu-limit'])))
      message: "ackproxy: ackproxy.io/cpu-request is above ackproxy.io/cpu-limit. Lower the request, or raise the limit"
    - expression: "variables.sidecar == [] || variables.said[?'ackproxy.io/memory-request'].orValue('') == variables.quantities['memory-request']"
      message: "ackproxy: ackproxy.io/memory-request must be a quantity, such as 100m for cpu or 128Mi for memory, or none"
    - expression: "variables.sidecar == [] || variables.said[?'ackproxy.io/memory-limit'].orValue('') == variables.quantities['memory-limit']"
      message: "ackproxy: ackproxy.io/memory-limit must be a quantity, such as 100m for cpu or 128Mi for memory, or none"
    - expression: >-
        variables.sidecar == []
        || !(isQuantity(variables.quantities['memory-request']) && isQuantity(variables.quantities['memory-limit']) && quantity(variables.quantities['memory-request']).isGreaterThan(quantity(variables.quantities['memory-limit'])))
      message: "ackproxy: ackproxy.io/memory-request is above ackproxy.io/memory-limit. Lower the request, or raise the limit"
    - expression: "variables.sidecar == [] || !(isQuantity('40Mi') && isQuantity(variables.quantities['memory-limit']) && quantity('40Mi').isGreaterThan(quantity(variables.quantities['memory-limit'])))"
      message: "ackproxy: ackproxy.io/memory-limit is below 40Mi, which the sidecar needs. Write it with its unit, as in 128Mi"
---
# Source: ackproxy-inject/templates/warn.yaml
# Shows the warnings of the injection to whoever creates a pod. They also stay in the pod, since that is mostly a controller.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ackproxy-warn
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  validations:
    - expression: "!object.metadata.?annotations[?'ackproxy.io/warnings'].hasValue()"
      messageExpression: "'ackproxy: ' + object.metadata.annotations['ackproxy.io/warnings']"
---
# Source: ackproxy-inject/templates/warn.yaml
# A label with another value selects none of the bindings. This policy sees workloads too, since their authors never see a warning about a pod. It cannot
# refuse anything.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ackproxy-label
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [namespaces]}
      - {apiGroups: [apps, batch], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments, statefulsets, daemonsets, jobs, cronjobs]}
  validations:
    - expression: >-
        [dyn(object), dyn(object).?spec.?template.orValue({}), dyn(object).?spec.?jobTemplate.?spec.?template.orValue({})]
        .all(o, o.?metadata.?labels[?'ackproxy.io/inject'].orValue('') in ['', 'true', 'false'])
      message: 'ackproxy: the label ackproxy.io/inject has no effect unless it is "true" or "false", in lower case'
---
# Source: ackproxy-inject/templates/check.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ackproxy-check-pod
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  policyName: ackproxy-check
  validationActions:
  - Deny
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: ["kube-system","monitoring"]}
    objectSelector:
      matchLabels: {ackproxy.io/inject: "true"}
---
# Source: ackproxy-inject/templates/check.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ackproxy-check-namespace
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  policyName: ackproxy-check
  validationActions:
  - Deny
  matchResources:
    namespaceSelector:
      matchLabels: {ackproxy.io/inject: "true"}
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: ["kube-system","monitoring"]}
    objectSelector:
      matchExpressions:
        - {key: ackproxy.io/inject, operator: NotIn, values: ["true", "false"]}
---
# Source: ackproxy-inject/templates/warn.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ackproxy-warn-pod
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  policyName: ackproxy-warn
  validationActions:
  - Warn
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: ["kube-system","monitoring"]}
    objectSelector:
      matchLabels: {ackproxy.io/inject: "true"}
---
# Source: ackproxy-inject/templates/warn.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ackproxy-warn-namespace
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  policyName: ackproxy-warn
  validationActions:
  - Warn
  matchResources:
    namespaceSelector:
      matchLabels: {ackproxy.io/inject: "true"}
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: ["kube-system","monitoring"]}
    objectSelector:
      matchExpressions:
        - {key: ackproxy.io/inject, operator: NotIn, values: ["true", "false"]}
---
# Source: ackproxy-inject/templates/warn.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ackproxy-label
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
spec:
  policyName: ackproxy-label
  validationActions: [Warn]
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: ["kube-system","monitoring"]}
---
# Source: ackproxy-inject/templates/preflight.yaml
# Runs before Helm changes anything, and stops it if sidecars could not start with these values. A failed pod stays for an hour, for its log.
apiVersion: batch/v1
kind: Job
metadata:
  name: ackproxy-preflight
  namespace: ackproxy
  labels:
    app.kubernetes.io/instance: inject
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ackproxy-inject
    app.kubernetes.io/version: 0.17.0
    helm.sh/chart: ackproxy-inject-0.17.0
    team: kafka
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 3600
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        ackproxy.io/inject: "false"
        app.kubernetes.io/instance: inject
        app.kubernetes.io/name: ackproxy-live
      annotations:
        ackproxy.io/stand-in: not a password
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false # their variables would begin with ACKPROXY_, like settings
      imagePullSecrets: [{"name":"registry"}]
      containers:
        - name: validate
          envFrom:
          - secretRef:
              name: aws
          image: registry.example.com/ackproxy@sha256:0000000000000000000000000000000000000000000000000000000000000000
          imagePullPolicy: Always
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
            runAsGroup: 19092
            runAsNonRoot: true
            runAsUser: 19092
            seccompProfile:
              type: RuntimeDefault
          args: [validate, --dial, "audit-kafka:9093"]
          env:
            # Each pod has its own upstream. It may be any of the clusters, and lend it TLS
            - {name: ACKPROXY_UPSTREAM_BOOTSTRAP, value: "audit-kafka:9093"}
            - {name: ACKPROXY_UPSTREAM_TLS_ENABLED, value: "true"}
            - name: ACKPROXY_ADMIN_LISTEN
              value: ":9464"
            - name: ACKPROXY_AUDIT_ACQUISITIONS
              value: "false"
            - name: ACKPROXY_AUDIT_DEFAULT_FORMAT
              value: "envelope"
            - name: ACKPROXY_AUDIT_EXTRA_SINK
              value: "{\"cluster\":{\"bootstrap\":[\"audit-kafka:9093\"],\"sasl\":{\"mechanism\":\"SCRAM-SHA-512\",\"password_file\":\"/etc/ackproxy/stand-in\",\"username\":\"audit-writer\"},\"tls\":{}},\"create\":{\"partitions\":24},\"topic\":\"ackproxy.audit\",\"type\":\"kafka\"}"
            - name: ACKPROXY_AUDIT_STDOUT
              value: "unsent"
            - name: ACKPROXY_DRAIN_TIMEOUT
              value: "10s"
            - name: ACKPROXY_EXTRA_POLICY
              value: "{\"name\":\"dlq\",\"builtin\":\"dlq\",\"config\":{\"cluster\":{\"sasl\":{\"mechanism\":\"SCRAM-SHA-512\",\"password_file\":\"/etc/ackproxy/stand-in\",\"username\":\"dlq\"}},\"create\":{},\"spool\":{\"max_bytes\":\"2GiB\"}}}"
            - name: ACKPROXY_LISTEN_BOOTSTRAP
              value: "127.0.0.1:19092"
            - name: ACKPROXY_PROTOCOL_MAX_IN_FLIGHT
              value: "64"
            - name: ACKPROXY_STATE_DIR
              value: "/var/lib/ackproxy"
            - name: ACKPROXY_STATE_EPHEMERAL
              value: "true"
          resources: {"limits":{"memory":"512Mi"},"requests":{"cpu":"100m","memory":"128Mi"}}
          volumeMounts:
            - {name: state, mountPath: /var/lib/ackproxy}
            - {name: stand-in, mountPath: /etc/ackproxy, readOnly: true}
      volumes:
        - {name: state, emptyDir: {}}
        - name: stand-in
          downwardAPI:
            items: [{path: stand-in, fieldRef: {fieldPath: "metadata.annotations['ackproxy.io/stand-in']"}}]
