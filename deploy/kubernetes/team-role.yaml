# What "kubectl ackproxy" needs in a team's namespace, in addition to the ClusterRole edit: see docs/teams.md.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: ackproxy-operator}
rules:
  - {apiGroups: [""], resources: [podtemplates], resourceNames: [ackproxy-operator], verbs: [get]}
