{{- include "inject.checkEnabled" . }}
{{- $sidecar := include "inject.sidecar" . | fromYaml }}
{{- $ownClients := list (.Values.audit).cluster (and (.Values.deadLetters).enabled .Values.deadLetters.config) }}
{{- include "inject.checkIdentity" (dict "settings" $ownClients "audience" (.Values.kafkaClient).tokenAudience "at" "kafkaClient") }}
{{- include "inject.checkOwnResources" . }}
{{- if include "inject.byLabel" . }}
{{- $withoutTLS := ".replace('SSL', 'PLAINTEXT').replace('ssl', 'plaintext').replace('Ssl', 'Plaintext')" }}
{{- $safeToEvict := "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" }}
# Adds ackproxy to pods as a native sidecar. The API server applies this policy; no webhook runs.
#   pod label ackproxy.io/inject: "true"          this pod
#   namespace label ackproxy.io/inject: "true"    all pods there that name Kafka, except those with the label "false"
# The command ackproxy inject does the same for manifests. Change both together.
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata:
  name: ackproxy-inject
  labels:
    {{- include "inject.labels" . | nindent 4 }}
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
          {{- range $key, $value := omit $sidecar.container "resources" }}
          {{ toJson $key }}: dyn({{ include "inject.cel" $value }}),
          {{- end }}
        }
    {{- include "inject.said" . | nindent 4 }}
    {{- include "inject.application" . | nindent 4 }}
    {{- include "inject.settings" . | nindent 4 }}
    {{- include "inject.resources" . | nindent 4 }}
    {{- include "inject.warnings" . | nindent 4 }}
    - name: skipped
      expression: "!variables.labelled && variables.upstream == '' && variables.given == []"
    # Any other emptyDir keeps the cluster autoscaler from removing the node. With dlq, ours can hold the only copy of a dead letter
    - name: safeVolumes
      expression: "string(variables.own[?'{{ $safeToEvict }}'].orValue(''))"
    - name: annotations # to add to the pod
      expression: >-
        variables.skipped ? (variables.candidates == [] ? []
          : [['ackproxy.io/warnings', 'no sidecar was added, but ' + {{ include "inject.selectionHint" "variables.candidates" }}]]) :
        ('ackproxy.io/config' in variables.own || variables.config == '' ? [] : [['ackproxy.io/config', variables.config]])
        + (variables.warnings == [] ? [] : [['ackproxy.io/warnings', variables.warnings.join('; ')]])
        + (variables.policies.contains('dlq') || 'ackproxy-state' in variables.safeVolumes.split(',') ? [] : [
          ['{{ $safeToEvict }}', (variables.safeVolumes == '' ? '' : variables.safeVolumes + ',') + 'ackproxy-state'],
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
          {{- with (.Values.chaos).namespaces }}
          + (request.namespace in {{ toJson . }} ? ['--allow-chaos'{{ range $.Values.chaos.protect }}, {{ print "--chaos-protect=" . | toJson }}{{ end }}] : [])
            .map(a, JSONPatch{op: 'add', path: '/spec/initContainers/0/args/-', value: a})
          {{- end }}
          {{- include "inject.resourcePatches" . | nindent 10 }}
          + {{ include "inject.cel" $sidecar.volumes }}.map(v, JSONPatch{op: 'add', path: '/spec/volumes/-', value: v})
          + (variables.extraDisk == 0 ? [] : [JSONPatch{op: 'replace', path: '/spec/volumes/' + string(size(object.spec.?volumes.orValue([]))) + '/emptyDir/sizeLimit',
            value: string(int(quantity('{{ include "inject.stateSize" . }}').asApproximateFloat()) / 1048576 + variables.extraDisk) + 'Mi'}])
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
                  value: {'name': string(e.name), 'value': (variables.protocol != '' ? string(variables.protocol) : string(e.value)){{ $withoutTLS }}}})
              + (has(c.env) ? [] : [JSONPatch{op: 'add', path: '/spec/containers/' + string(i) + '/env', value: []}])
              + ((variables.protocol == '' || c.?env.orValue([]).exists(e, e.name in variables.protocolNames) ? []
                  : [{'name': string(variables.protocolVariable), 'value': variables.protocol{{ $withoutTLS }}}])
                + (variables.hosts || c.?env.orValue([]).exists(e, e.name == variables.variable) ? [] : [{'name': string(variables.variable), 'value': string(variables.address)}]))
                .map(e, JSONPatch{op: 'add', path: '/spec/containers/' + string(i) + '/env/0', value: e})).flatten())
          + (variables.annotations == [] || has(object.metadata.annotations) ? [] : [JSONPatch{op: 'add', path: '/metadata/annotations', value: {}}])
          + variables.annotations.map(a, JSONPatch{op: 'add', path: '/metadata/annotations/' + a[0].replace('/', '~1'), value: a[1]})
{{- include "inject.bindings" (dict "root" . "kind" "MutatingAdmissionPolicy" "name" "ackproxy-inject" "spec" dict) }}
{{- end }}
