# Values for a second release of the chart ackproxy-inject, in a team's namespace: see docs/teams.md.
# Give them after the platform's values. The release then has only the operator's PodTemplate.
injectByLabel: false
live: {enabled: false}
deadLetterPage: {enabled: false}
monitoring: {enabled: false}
preflight: {enabled: false}
scheduler: {enabled: false} # the platform's release has it
operator:
  enabled: true
  kafkaClient: {secret: ackproxy-operator} # in the team's namespace, with the team's own Kafka user
  cluster: null # the team must not inherit the shared operator's credentials
  secret: ""
  ca: ""
  serviceAccountName: ""
