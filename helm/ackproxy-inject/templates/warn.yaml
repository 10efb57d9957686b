{{- if include "inject.byLabel" . }}
# Shows the warnings of the injection to whoever creates a pod. They also stay in the pod, since that is mostly a controller.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ackproxy-warn
  labels:
    {{- include "inject.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  validations:
    - expression: "!object.metadata.?annotations[?'ackproxy.io/warnings'].hasValue()"
      messageExpression: "'ackproxy: ' + object.metadata.annotations['ackproxy.io/warnings']"
{{- include "inject.bindings" (dict "root" . "kind" "ValidatingAdmissionPolicy" "name" "ackproxy-warn" "spec" (dict "validationActions" (list "Warn"))) }}
---
# A label with another value selects none of the bindings. This policy sees workloads too, since their authors never see a warning about a pod. It cannot
# refuse anything.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ackproxy-label
  labels:
    {{- include "inject.labels" . | nindent 4 }}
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ackproxy-label
  labels:
    {{- include "inject.labels" . | nindent 4 }}
spec:
  policyName: ackproxy-label
  validationActions: [Warn]
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: NotIn, values: {{ toJson .Values.excludedNamespaces }}}
{{- end }}
