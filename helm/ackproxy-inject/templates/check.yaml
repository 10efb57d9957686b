{{- if include "inject.byLabel" . }}
# Refuses pods whose sidecar could not work, and says why. Otherwise such a pod would wait forever, or bypass ackproxy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ackproxy-check
  labels:
    {{- include "inject.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  variables:
    {{- include "inject.said" . | nindent 4 }}
    {{- include "inject.quantities" . | nindent 4 }}
    {{- include "inject.likelyNames" . | nindent 4 }}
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
        variables.likelyNames != [] ? 'ackproxy: ' + variables.variable + ' is missing, but ' + {{ include "inject.selectionHint" "variables.likelyNames" }}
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
    {{- include "inject.resourceChecks" . | trim | nindent 4 }}
{{- include "inject.bindings" (dict "root" . "kind" "ValidatingAdmissionPolicy" "name" "ackproxy-check" "spec" (dict "validationActions" (list "Deny"))) }}
{{- end }}
