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
