# For each alert: one case that fires it, and one that does not. Whole incidents follow, with all pages that they give.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: KafkaClientsCannotAuthenticate fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_sasl_refused_total{instance="i",namespace="shop",pod="billing"}', values: '0+10x30'}
      - {series: 'ackproxy_responses_total{instance="i",api="ShareFetch"}', values: '0x10 100+100x20'}
    alert_rule_test:
      - alertname: KafkaClientsCannotAuthenticate
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, namespace: shop}
            exp_annotations:
              summary: 'The brokers refuse the credentials of the application in shop/billing'
              action: 'The application cannot reach Kafka, although its pod may look healthy. Check its SASL mechanism and credentials.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#kafkaclientscannotauthenticate
      - alertname: KafkaClientsCannotAuthenticate
        eval_time: 13m
        exp_alerts: []
  - name: KafkaClientsCannotAuthenticate is silent
    interval: 1m
    input_series:
      - {series: 'ackproxy_sasl_refused_total{instance="gateway"}', values: '0+10x30'}
      - {series: 'ackproxy_responses_total{instance="gateway",api="ShareFetch"}', values: '0+100x30'}
      - {series: 'ackproxy_sasl_refused_total{instance="typo"}', values: '0 2x30'}
    alert_rule_test:
      - alertname: KafkaClientsCannotAuthenticate
        eval_time: 5m
        exp_alerts: []
  - name: AckproxyDown fires
    interval: 1m
    input_series:
      - {series: 'up{job="a",instance="i"}', values: '1 1 0x180'}
      - {series: 'ackproxy_build_info{job="a",instance="i",version="1"}', values: '1 1 _x180'}
    alert_rule_test:
      - alertname: AckproxyDown
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'ackproxy does not start or respond in i'
              action: 'Its clients cannot reach Kafka, and the application beside a sidecar does not start. Read its last log lines, and the events of its pod.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxydown
  - name: AckproxyDown is quiet
    interval: 1m
    input_series:
      - {series: 'up{job="a",instance="i"}', values: '1x10'}
      - {series: 'ackproxy_build_info{job="a",instance="i",version="1"}', values: '1x10'}
      - {series: 'up{job="other",instance="i"}', values: '0x10'}
    alert_rule_test:
      - alertname: AckproxyDown
        eval_time: 12m
        exp_alerts: []
  - name: AckproxyCannotReachBrokers fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_upstream_unreachable{instance="i"}', values: '0 1x20'}
    alert_rule_test:
      - alertname: AckproxyCannotReachBrokers
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Kafka is down or cannot be reached at an address. Proxies affected: 1, namely i'
              action: 'Check these brokers first. If they work, check the address, DNS, the firewall and TLS: the log of a named proxy has the error.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxycannotreachbrokers
  - name: AckproxyCannotReachBrokers is quiet while brokers restart one after the other
    interval: 1m
    input_series:
      - {series: 'ackproxy_upstream_unreachable{instance="i"}', values: '0 1 1 0 1 1 0 1 1 0x20'}
    alert_rule_test:
      - alertname: AckproxyCannotReachBrokers
        eval_time: 10m
        exp_alerts: []
  - name: AckproxyAuditEventsLost fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_audit_events_total{instance="i",stream="audit",result="dropped"}', values: '0x5 7x10'}
    alert_rule_test:
      - alertname: AckproxyAuditEventsLost
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'The audit log has lost events from i'
              action: 'Check the disk of the audit log, and the audit topic. A gap event has the reason, unless the pod was deleted with its unsent events.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyauditeventslost
  - name: AckproxyAuditEventsLost is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_audit_events_total{instance="i",stream="audit",result="dropped"}', values: '7x20'}
      - {series: 'ackproxy_audit_events_total{instance="i",stream="audit",result="written"}', values: '0+9x20'}
    alert_rule_test:
      - alertname: AckproxyAuditEventsLost
        eval_time: 8m
        exp_alerts: []
  - name: AckproxyPolicyFails fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_policy_failures_total{instance="i",policy="p",done="forward"}', values: '0+5x20'}
      - {series: 'ackproxy_policy_seconds_count{instance="i",policy="p"}', values: '0+100x20'}
      - {series: 'ackproxy_policy_failures_total{instance="j",policy="p",done="forward"}', values: '0+5x20'}
      - {series: 'ackproxy_policy_seconds_count{instance="j",policy="p"}', values: '0+100x20'}
    alert_rule_test:
      - alertname: AckproxyPolicyFails
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, policy: p, done: forward}
            exp_annotations:
              summary: 'The policy p keeps failing'
              action: 'Read the error in the audit log. ackproxy applies on_failure to the acknowledgements instead: forward.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxypolicyfails
  - name: AckproxyPolicyFails is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_policy_failures_total{instance="once",policy="p",done="forward"}', values: '0x4 1x20'}
      - {series: 'ackproxy_policy_seconds_count{instance="once",policy="p"}', values: '0+1x20'}
      - {series: 'ackproxy_policy_failures_total{instance="rarely",policy="p",done="forward"}', values: '0+5x20'}
      - {series: 'ackproxy_policy_seconds_count{instance="rarely",policy="p"}', values: '0+9000x20'}
    alert_rule_test:
      - alertname: AckproxyPolicyFails
        eval_time: 12m
        exp_alerts: []
  - name: AckproxyPolicyDecidesNothing fires
    interval: 30s
    input_series:
      - {series: 'ackproxy_policy_decisions_total{instance="i",policy="p",result="failed"}', values: '0+1x20'}
      - {series: 'ackproxy_policy_decisions_total{instance="i",policy="p",result="made"}', values: '70x20'}
    alert_rule_test:
      - alertname: AckproxyPolicyDecidesNothing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, policy: p}
            exp_annotations:
              summary: 'Every decision of the policy p fails'
              action: 'Depending on on_failure, acknowledgements bypass the policy or deliveries are paused. Read the error in the audit log.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxypolicydecidesnothing
  - name: AckproxyPolicyDecidesNothing is quiet
    interval: 30s
    input_series:
      - {series: 'ackproxy_policy_decisions_total{instance="idle",policy="p",result="failed"}', values: '0 1x20'}
      - {series: 'ackproxy_policy_decisions_total{instance="idle",policy="p",result="made"}', values: '70x20'}
      - {series: 'ackproxy_policy_decisions_total{instance="some",policy="p",result="failed"}', values: '0+1x20'}
      - {series: 'ackproxy_policy_decisions_total{instance="some",policy="p",result="made"}', values: '0+1x20'}
    alert_rule_test:
      - alertname: AckproxyPolicyDecidesNothing
        eval_time: 5m
        exp_alerts: []
  - name: AckproxyPolicyPausesGroup fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_paused_groups{instance="i",namespace="shop"}', values: '1x7 0 1x10'}
    alert_rule_test:
      - alertname: AckproxyPolicyPausesGroup
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: ticket, namespace: shop}
            exp_annotations:
              summary: 'A failing policy keeps deliveries paused in shop'
              action: 'Read in the log of ackproxy which policy fails, and why. ackproxy report names the groups.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxypolicypausesgroup
  - name: AckproxyPolicyPausesGroup is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_paused_groups{instance="i"}', values: '1x5 0x15'}
    alert_rule_test:
      - alertname: AckproxyPolicyPausesGroup
        eval_time: 17m
        exp_alerts: []
  - name: AckproxyRulesStale fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_rules_stale{instance="i",namespace="shop",policy="rules"}', values: '0 1x10'}
      - {series: 'ackproxy_rules_stale{instance="j",namespace="shop",policy="rules"}', values: '0 1x10'}
    alert_rule_test:
      - alertname: AckproxyRulesStale
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: ticket, namespace: shop, policy: rules}
            exp_annotations:
              summary: 'The rules file of the policy rules is broken or missing in shop'
              action: 'The previous rules stay active, but new pods will not start. The log of ackproxy names the mistake.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyrulesstale
  - name: AckproxyRulesStale is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_rules_stale{instance="i",policy="rules"}', values: '0 1 1 0x10'}
    alert_rule_test:
      - alertname: AckproxyRulesStale
        eval_time: 3m
        exp_alerts: []
  - name: AckproxyRulePausesGroup fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_rule_paused_groups{instance="i",namespace="shop",policy="rules",rule="database-down"}', values: '1x30 stale'}
      - {series: 'ackproxy_rule_paused_groups{instance="j",namespace="shop",policy="rules",rule="database-down"}', values: '_x32 1x40'}
    alert_rule_test:
      - alertname: AckproxyRulePausesGroup
        eval_time: 62m
        exp_alerts:
          - exp_labels: {severity: ticket, namespace: shop, rule: database-down}
            exp_annotations:
              summary: 'The rule database-down has paused deliveries for an hour in shop'
              action: 'Remove the rule when its cause is gone. Records that wait for longer than the retention of their topic are lost.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyrulepausesgroup
  - name: AckproxyRulePausesGroup is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_rule_paused_groups{instance="i",policy="rules",rule="database-down"}', values: '1x50 stale'}
    alert_rule_test:
      - alertname: AckproxyRulePausesGroup
        eval_time: 62m
        exp_alerts: []
  - name: AckproxyUnseenAcknowledgements fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_unseen_acks_total{instance="i",namespace="shop"}', values: '0+3x20'}
    alert_rule_test:
      - alertname: AckproxyUnseenAcknowledgements
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: ticket, namespace: shop}
            exp_annotations:
              summary: 'A client acknowledges records that it has received through another proxy in shop'
              action: 'Its Rejects get no dead letter. Give the load balancer affinity by client address. The log of ackproxy names the client.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyunseenacknowledgements
  - name: AckproxyUnseenAcknowledgements is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_unseen_acks_total{instance="i"}', values: '0 0 4x20'}
    alert_rule_test:
      - alertname: AckproxyUnseenAcknowledgements
        eval_time: 13m
        exp_alerts: []
  - name: AckproxyPluginDown fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_plugin_up{instance="i",policy="p"}', values: '0x10'}
    alert_rule_test:
      - alertname: AckproxyPluginDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: page, policy: p}
            exp_annotations:
              summary: 'The plugin p is down in i'
              action: 'Read in the log of ackproxy why the plugin ended. Until it is back, on_failure decides what happens to acknowledgements.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyplugindown
  - name: AckproxyPluginDown is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_plugin_up{instance="i",policy="p"}', values: '1 1 0 1x10'}
    alert_rule_test:
      - alertname: AckproxyPluginDown
        eval_time: 12m
        exp_alerts: []
  - name: AckproxyCertificateEnds fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_certificate_days_left{instance="i",side="listen"}', values: '5x100'}
    alert_rule_test:
      - alertname: AckproxyCertificateEnds
        eval_time: 80m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i, side: listen}
            exp_annotations:
              summary: 'The certificate of listen.tls on i expires in 5 days'
              action: 'Replace the files of the certificate. ackproxy uses the new ones without a restart.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxycertificateends
  - name: AckproxyCertificateEnds names a CA
    interval: 1m
    input_series:
      - {series: 'ackproxy_certificate_days_left{instance="i",side="upstream_ca",subject="CN=cluster-ca v0"}', values: '5x100'}
    alert_rule_test:
      - alertname: AckproxyCertificateEnds
        eval_time: 80m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i, side: upstream_ca, subject: CN=cluster-ca v0}
            exp_annotations:
              summary: 'The trusted CA CN=cluster-ca v0 of upstream.tls on i expires in 5 days'
              action: 'Put the current CA of the brokers into the trust store. ackproxy uses the new file without a restart.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxycertificateends
  - name: AckproxyCertificateEnds is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_certificate_days_left{instance="i",side="listen"}', values: '30x100'}
    alert_rule_test:
      - alertname: AckproxyCertificateEnds
        eval_time: 80m
        exp_alerts: []
  - name: ShareGroupTooSlow fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_acks_total{group="g",topic="t",type="accept",carrier="share_fetch",verdict="refused"}', values: '0+10x60'}
      - {series: 'ackproxy_share_acks_total{group="g",topic="t",type="accept",carrier="share_fetch",verdict="accepted"}', values: '0+90x60'}
    alert_rule_test:
      - alertname: ShareGroupTooSlow
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: ticket, group: g, topic: t}
            exp_annotations:
              summary: 'Brokers refuse 10% of the acknowledgements of g for t'
              action: 'Consumers probably acknowledge after their locks have expired, and records are processed twice. Limit the batch size with a fit_lock rule (not for bulk work, or Quarkus without retry-max-wait=1), or increase the lock duration of the group.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharegrouptooslow
  - name: ShareGroupTooSlow is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_acks_total{group="g",topic="t",type="accept",carrier="share_fetch",verdict="refused"}', values: '0+1x60'}
      - {series: 'ackproxy_share_acks_total{group="g",topic="t",type="accept",carrier="share_fetch",verdict="accepted"}', values: '0+99x60'}
    alert_rule_test:
      - alertname: ShareGroupTooSlow
        eval_time: 40m
        exp_alerts: []
  - name: DeadLettersWait fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_spool_age_seconds{instance="i",policy="p"}', values: '900x20'}
    alert_rule_test:
      - alertname: DeadLettersWait
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i, policy: p}
            exp_annotations:
              summary: 'Dead letters of the policy p have waited for 15m 0s on i'
              action: 'Read in the log why their topic cannot be written. Do not delete the state directory: it has the only copy of these records.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterswait
  - name: DeadLettersWait is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_spool_age_seconds{instance="i",policy="p"}', values: '30x20'}
    alert_rule_test:
      - alertname: DeadLettersWait
        eval_time: 12m
        exp_alerts: []
  - name: DeadLettersRefused fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_spool_refused{instance="i",policy="p"}', values: '2x20'}
    alert_rule_test:
      - alertname: DeadLettersRefused
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i, policy: p}
            exp_annotations:
              summary: '2 dead letters of the policy p on i cannot be written to any topic'
              action: 'Run ackproxy dlq inspect on the spool, to see which dead letters were refused, and why. Usually they are too large for their topic.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersrefused
  - name: DeadLettersRefused is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_spool_refused{instance="i",policy="p"}', values: '0x20'}
    alert_rule_test:
      - alertname: DeadLettersRefused
        eval_time: 12m
        exp_alerts: []
  - name: DeadLettersWithoutPolicy fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_stranded_spools{instance="i"}', values: '1x20'}
    alert_rule_test:
      - alertname: DeadLettersWithoutPolicy
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i}
            exp_annotations:
              summary: 'Dead letters wait in a spool on i, but no policy delivers them'
              action: 'Configure a dlq policy with the name that the log gives, until its spool is empty. Do not delete the state directory.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterswithoutpolicy
  - name: DeadLettersWithoutPolicy is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_stranded_spools{instance="i"}', values: '0x20'}
    alert_rule_test:
      - alertname: DeadLettersWithoutPolicy
        eval_time: 12m
        exp_alerts: []
  - name: DeadLettersHaveNoPlace fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_unplaced{instance="i",policy="p"}', values: '0x5 1x10 0x10'}
    alert_rule_test:
      - alertname: DeadLettersHaveNoPlace
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Neither their topic nor the spool takes the dead letters of i'
              action: 'Repair the dead-letter topic, or the spool. The log names both causes. Until then their groups are paused, and a restart can lose the dead letters.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettershavenoplace
      - alertname: DeadLettersHaveNoPlace
        eval_time: 19m
        exp_alerts: []
  - name: DeadLettersHaveNoPlace is quiet
    interval: 15s
    input_series:
      - {series: 'ackproxy_dlq_unplaced{instance="i",policy="p"}', values: '0x20 1 1 0x20'}
    alert_rule_test:
      - alertname: DeadLettersHaveNoPlace
        eval_time: 6m
        exp_alerts: []
  - name: DeadLetterSpoolUnusable fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_spool_usable{instance="i",policy="p"}', values: '0x20'}
    alert_rule_test:
      - alertname: DeadLetterSpoolUnusable
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i, policy: p}
            exp_annotations:
              summary: 'The policy p on i cannot use its spool for dead letters'
              action: 'Read the reason in the log. Usually the disk is full, the state directory cannot be written, or another ackproxy uses it.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterspoolunusable
  - name: DeadLetterSpoolUnusable is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_spool_usable{instance="i",policy="p"}', values: '0x3 1x17'}
    alert_rule_test:
      - alertname: DeadLetterSpoolUnusable
        eval_time: 12m
        exp_alerts: []
  - name: DeadLettersWithoutPayload fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_letters_total{instance="i",policy="p",payload="unavailable"}', values: '0x5 1x10'}
    alert_rule_test:
      - alertname: DeadLettersWithoutPayload
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Dead letters have no key and no value in i'
              action: 'Read the reason in the log. Usually max.message.bytes of the dead-letter topic is too small. ackproxy dlq redrive --reread replays the records from their source topic.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterswithoutpayload
  - name: DeadLettersWithoutPayload is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_letters_total{instance="i",policy="p",payload="unavailable"}', values: '3x20'}
      - {series: 'ackproxy_dlq_letters_total{instance="i",policy="p",payload="refetched"}', values: '0+5x20'}
    alert_rule_test:
      - alertname: DeadLettersWithoutPayload
        eval_time: 12m
        exp_alerts: []
  - name: RejectsWithoutDeadLetter fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_offsets_total{instance="i",policy="p",result="withheld"}', values: '0x5 3x10'}
    alert_rule_test:
      - alertname: RejectsWithoutDeadLetter
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Rejected records have no dead letter in i'
              action: 'Repair the dead-letter topic: ackproxy validate --online checks it. If it works, look for a pod without a dlq policy.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#rejectswithoutdeadletter
  - name: RejectsWithoutDeadLetter is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_offsets_total{instance="i",policy="p",result="withheld"}', values: '3x20'}
      - {series: 'ackproxy_dlq_offsets_total{instance="i",policy="p",result="produced"}', values: '0+5x20'}
    alert_rule_test:
      - alertname: RejectsWithoutDeadLetter
        eval_time: 8m
        exp_alerts: []
  - name: RecordsGivenUpWithoutDeadLetter fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_lost_without_dlq_total{instance="i",policy="p"}', values: '0x5 1x10'}
    alert_rule_test:
      - alertname: RecordsGivenUpWithoutDeadLetter
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Records have reached the delivery limit without a dead letter in i'
              action: 'ackproxy report --records lost lists the records, and ackproxy dlq redrive --records replays them. A dlq policy keeps such records.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#recordsgivenupwithoutdeadletter
  - name: RecordsGivenUpWithoutDeadLetter is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_lost_without_dlq_total{instance="i",policy="p"}', values: '1x20'}
    alert_rule_test:
      - alertname: RecordsGivenUpWithoutDeadLetter
        eval_time: 8m
        exp_alerts: []
  - name: AckproxyAuditTopicUnreachable fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_audit_send_errors_total{instance="i"}', values: '0+4x20'}
    alert_rule_test:
      - alertname: AckproxyAuditTopicUnreachable
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'The audit topic cannot be written by i'
              action: 'Run ackproxy validate --online, and repair what it names. Audit events wait on the disk until it is full, so do not delete the pods.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyaudittopicunreachable
  - name: AckproxyAuditTopicUnreachable fires sooner for a journal that fills quickly
    interval: 1m
    input_series:
      - {series: 'ackproxy_audit_send_errors_total{instance="busy"}', values: '0+4x20'}
      - {series: 'ackproxy_audit_backlog_fill_ratio{instance="busy"}', values: '0+0.3x3'}
      - {series: 'ackproxy_audit_send_errors_total{instance="quiet"}', values: '0+4x20'}
      - {series: 'ackproxy_audit_backlog_fill_ratio{instance="quiet"}', values: '0+0.01x3'}
    alert_rule_test:
      - alertname: AckproxyAuditTopicUnreachable
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'The audit topic cannot be written by busy'
              action: 'Run ackproxy validate --online, and repair what it names. Audit events wait on the disk until it is full, so do not delete the pods.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyaudittopicunreachable
  - name: One pod cannot write its topics, and another reaches no broker
    interval: 1m
    input_series:
      - {series: 'ackproxy_audit_send_errors_total{instance="denied"}', values: '0+4x20'}
      - {series: 'ackproxy_dlq_spool_age_seconds{instance="denied"}', values: '0+60x9 0x10'}
      - {series: 'ackproxy_audit_send_errors_total{instance="cut-off"}', values: '0+4x20'}
      - {series: 'ackproxy_dlq_spool_age_seconds{instance="cut-off"}', values: '0+60x9 0x10'}
      - {series: 'ackproxy_upstream_unreachable{instance="cut-off",upstream="kafka:9092"}', values: '1x20'}
      - {series: 'ackproxy_fleet_ongoing_findings{instance="live",kind="broker",group="billing",cause="dead_letter_topic"}', values: '1x10 stale'}
    alert_rule_test:
      - alertname: AckproxyAuditTopicUnreachable
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'The audit topic cannot be written by denied'
              action: 'Run ackproxy validate --online, and repair what it names. Audit events wait on the disk until it is full, so do not delete the pods.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyaudittopicunreachable
      - alertname: DeadLetterTopicUnreachable
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Dead letters cannot be written by denied'
              action: 'Run ackproxy validate --online with the settings of such a proxy, and repair what it names. A replaced pod loses the dead letters in its spool.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettertopicunreachable
      - alertname: DeadLetterTopicUnreachable
        eval_time: 12m
        exp_alerts: []
      - alertname: KafkaBrokersFail
        eval_time: 8m
        exp_alerts: []
  - name: AckproxyAuditTopicUnreachable is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_audit_send_errors_total{instance="i"}', values: '4x20'}
    alert_rule_test:
      - alertname: AckproxyAuditTopicUnreachable
        eval_time: 8m
        exp_alerts: []
  - name: An outage of the audit topic that has ended pages nobody, even if the pod is deleted then
    interval: 1m
    input_series:
      - {series: 'ackproxy_audit_send_errors_total{instance="i",pod="p"}', values: '0 4 8 12 16 17 stale'}
      - {series: 'ackproxy_audit_backlog_bytes{instance="i",pod="p"}', values: '900 50000 100000 150000 200000 800 stale'}
      - {series: 'ackproxy_state_ephemeral{instance="i",pod="p"}', values: '1x5 stale'}
      - {series: 'ackproxy_share_acks_total{instance="i",pod="p"}', values: '1+1x5 stale'}
      - {series: 'up{instance="i",pod="p"}', values: '1x5 stale'}
    alert_rule_test:
      - alertname: AckproxyAuditTopicUnreachable
        eval_time: 5m
        exp_alerts: []
      - alertname: AckproxyAuditEventsLost
        eval_time: 8m
        exp_alerts: []
  - name: AckproxyJournalFails fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_audit_intent_failures_total{instance="i"}', values: '0x5 1x10'}
    alert_rule_test:
      - alertname: AckproxyJournalFails
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i}
            exp_annotations:
              summary: 'i cannot journal acknowledgements'
              action: 'Check the disk of state.dir, or raise audit.journal.max_bytes.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyjournalfails
  - name: AckproxyJournalFails is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_audit_intent_failures_total{instance="i"}', values: '1x20'}
    alert_rule_test:
      - alertname: AckproxyJournalFails
        eval_time: 8m
        exp_alerts: []
  - name: AckproxyFellSilent fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_proxies{instance="i",state="silent"}', values: '0 1x20'}
    alert_rule_test:
      - alertname: AckproxyFellSilent
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i, state: silent}
            exp_annotations:
              summary: 'The web UI i gets no heartbeats from a proxy'
              action: 'The web UI names the proxy. Find out whether its pod is gone or cannot reach the audit topic.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyfellsilent
  - name: AckproxyFellSilent is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_proxies{instance="i",state="silent"}', values: '0x7 1 0x9'}
    alert_rule_test:
      - alertname: AckproxyFellSilent
        eval_time: 8m
        exp_alerts: []
  - name: LastDeliveryDiedWithProxy fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_orphaned_records{instance="i"}', values: '0 1x20'}
    alert_rule_test:
      - alertname: LastDeliveryDiedWithProxy
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'A proxy has died during the last delivery attempt of records, which may be lost. See i'
              action: 'The web UI lists the records. Check whether they were processed, and replay them with ackproxy dlq redrive --records if not.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#lastdeliverydiedwithproxy
  - name: LastDeliveryDiedWithProxy is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_orphaned_records{instance="i"}', values: '0x20'}
    alert_rule_test:
      - alertname: LastDeliveryDiedWithProxy
        eval_time: 8m
        exp_alerts: []
  - name: DeadLettersOpen fires, outlasts an outage of ackproxy live, and ends with the replay
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_oldest_open_dead_letter_timestamp_seconds{instance="a",group="g",topic="t"}', values: '60x70 stale'}
      - {series: 'ackproxy_fleet_open_dead_letters{instance="a",group="g",topic="t"}', values: '1x70 stale'}
      - {series: 'ackproxy_fleet_oldest_open_dead_letter_timestamp_seconds{instance="b",group="g",topic="t"}', values: '_x120 60x9 stale'}
      - {series: 'ackproxy_fleet_open_dead_letters{instance="b",group="g",topic="t"}', values: '_x120 1x9 0x9 stale'}
    alert_rule_test:
      - alertname: DeadLettersOpen
        eval_time: 60m
        exp_alerts: []
      - alertname: DeadLettersOpen
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: ticket, group: g, topic: t}
            exp_annotations:
              summary: 'Dead letters of g on t have been open for 1h 4m 0s'
              action: 'Run ackproxy dlq inspect --filter state=open. Fix the cause and replay them, or discard them. Overdue retries need only their scheduler and their group.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersopen
      - alertname: DeadLettersOpen
        eval_time: 110m
        exp_alerts:
          - exp_labels: {severity: ticket, group: g, topic: t}
            exp_annotations:
              summary: 'Dead letters of g on t have been open for 1h 49m 0s'
              action: 'Run ackproxy dlq inspect --filter state=open. Fix the cause and replay them, or discard them. Overdue retries need only their scheduler and their group.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersopen
      - alertname: DeadLettersOpen
        eval_time: 125m
        exp_alerts:
          - exp_labels: {severity: ticket, group: g, topic: t}
            exp_annotations:
              summary: 'Dead letters of g on t have been open for 2h 4m 0s'
              action: 'Run ackproxy dlq inspect --filter state=open. Fix the cause and replay them, or discard them. Overdue retries need only their scheduler and their group.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersopen
      - alertname: DeadLettersOpen
        eval_time: 132m
        exp_alerts: []
      - alertname: DeadLettersOpen
        eval_time: 160m
        exp_alerts: []
  - name: DeadLettersOpen lasts while one of two ackproxy live is down
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_oldest_open_dead_letter_timestamp_seconds{job="live",instance="a",group="g",topic="t"}', values: '0x70 stale'}
      - {series: 'ackproxy_fleet_open_dead_letters{job="live",instance="a",group="g",topic="t"}', values: '1x70 stale'}
      - {series: 'ackproxy_fleet_open_dead_letters_counted{job="live",instance="a"}', values: '1x70 stale'}
      - {series: 'ackproxy_fleet_open_dead_letters_counted{job="live",instance="b"}', values: '1x100'}
    promql_expr_test:
      - expr: count by (group) (ALERTS{alertname="DeadLettersOpen", alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{group="g"}', value: 1}
  - name: DeadLettersUnconfirmed fires after an hour, outlasts an outage of ackproxy live, and ends with the discard
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_oldest_unconfirmed_dead_letter_timestamp_seconds{instance="a",group="g",topic="t"}', values: '0x70 stale'}
      - {series: 'ackproxy_fleet_unconfirmed_dead_letters{instance="a",group="g",topic="t"}', values: '3x70 stale'}
      - {series: 'ackproxy_fleet_unconfirmed_dead_letters{instance="b",group="g",topic="t"}', values: '_x90 0x20'}
    alert_rule_test:
      - alertname: DeadLettersUnconfirmed
        eval_time: 59m
        exp_alerts: []
      - alertname: DeadLettersUnconfirmed
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Dead letters are unconfirmed or cannot be written, because the delivery limit of their group is not known'
              action: 'Grant DescribeConfigs on the group and the cluster, or set group.delivery_limit. Then grant the DLQ topic, and settle what ackproxy dlq inspect --filter state=unconfirmed lists.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersunconfirmed
      - alertname: DeadLettersUnconfirmed
        eval_time: 85m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Dead letters are unconfirmed or cannot be written, because the delivery limit of their group is not known'
              action: 'Grant DescribeConfigs on the group and the cluster, or set group.delivery_limit. Then grant the DLQ topic, and settle what ackproxy dlq inspect --filter state=unconfirmed lists.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersunconfirmed
      - alertname: DeadLettersUnconfirmed
        eval_time: 95m
        exp_alerts: []
  - name: DeadLettersUnconfirmed is one ticket for denied and dropped dead letters of any proxies
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_uncertain_denied{instance="a"}', values: '0x9 4x9 0x100'}
      - {series: 'ackproxy_dlq_uncertain_denied{instance="b"}', values: '0x9 2x9 0x100'}
      - {series: 'ackproxy_dlq_uncertain_dropped_total{instance="a"}', values: '0x39 5x80'}
    alert_rule_test:
      - alertname: DeadLettersUnconfirmed
        eval_time: 5m
        exp_alerts: []
      - alertname: DeadLettersUnconfirmed
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Dead letters are unconfirmed or cannot be written, because the delivery limit of their group is not known'
              action: 'Grant DescribeConfigs on the group and the cluster, or set group.delivery_limit. Then grant the DLQ topic, and settle what ackproxy dlq inspect --filter state=unconfirmed lists.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersunconfirmed
      - alertname: DeadLettersUnconfirmed
        eval_time: 30m
        exp_alerts: []
      - alertname: DeadLettersUnconfirmed
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Dead letters are unconfirmed or cannot be written, because the delivery limit of their group is not known'
              action: 'Grant DescribeConfigs on the group and the cluster, or set group.delivery_limit. Then grant the DLQ topic, and settle what ackproxy dlq inspect --filter state=unconfirmed lists.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersunconfirmed
      - alertname: DeadLettersUnconfirmed
        eval_time: 110m
        exp_alerts: []
  - name: DeadLettersOpen is quiet while each dead letter is handled within an hour
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_oldest_open_dead_letter_timestamp_seconds{instance="a",group="g",topic="t"}', values: '0x50 3000x50 stale'}
      - {series: 'ackproxy_fleet_open_dead_letters{instance="a",group="g",topic="t"}', values: '1x101 0x9 stale'}
    alert_rule_test:
      - alertname: DeadLettersOpen
        eval_time: 100m
        exp_alerts: []
      - alertname: DeadLettersOpen
        eval_time: 150m
        exp_alerts: []
  - name: ackproxy live without an audit topic is down, and finds no DLQ topic afterwards
    interval: 1m
    input_series:
      - {series: 'up{job="ackproxy-live",instance="a"}', values: '1x70 0x19 1x20'}
      - {series: 'ackproxy_fleet_open_dead_letters_counted{job="ackproxy-live",instance="a"}', values: '1x70 stale _x19 1x20'}
      - {series: 'ackproxy_fleet_oldest_open_dead_letter_timestamp_seconds{job="ackproxy-live",instance="a",group="g",topic="t"}', values: '0x70 stale'}
    alert_rule_test:
      - alertname: AckproxyDown
        eval_time: 85m
        exp_alerts: []
      - alertname: DeadLettersOpen
        eval_time: 95m
        exp_alerts: []
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 85m
        exp_samples:
          - {labels: '{alertname="AckproxyFleetPageCannotRead"}', value: 1}
          - {labels: '{alertname="DeadLettersOpen"}', value: 1}
  - name: AckproxyFleetPageCannotRead fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_topic_up{instance="i"}', values: '0x20'}
    alert_rule_test:
      - alertname: AckproxyFleetPageCannotRead
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i}
            exp_annotations:
              summary: 'The web UI i is down, or cannot read the audit topic'
              action: 'Read the cause on its standard error, and repair the connection, the credentials or the topic. Until then, no alert reports failing consumers or silent proxies.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyfleetpagecannotread
  - name: AckproxyFleetPageCannotRead is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_topic_up{instance="i"}', values: '0 1x20'}
    alert_rule_test:
      - alertname: AckproxyFleetPageCannotRead
        eval_time: 8m
        exp_alerts: []
  - name: DeadLettersStranded fires for gate-1, but not for gate-2, which came back and emptied its spool
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_spool_age_seconds{namespace="n",pod="gate-1",instance="a"}', values: '0 9 stale'}
      - {series: 'ackproxy_dlq_spool_refused{namespace="n",pod="gate-1",instance="a"}', values: '0 0 stale'}
      - {series: 'ackproxy_dlq_spool_age_seconds{namespace="n",pod="gate-2",instance="b"}', values: '0 9 stale'}
      - {series: 'ackproxy_dlq_spool_refused{namespace="n",pod="gate-2",instance="b"}', values: '0 0 stale'}
      - {series: 'ackproxy_dlq_spool_age_seconds{namespace="n",pod="gate-2",instance="c"}', values: '_x3 99 0 stale'}
      - {series: 'ackproxy_dlq_spool_refused{namespace="n",pod="gate-2",instance="c"}', values: '_x3 0 0 stale'}
    alert_rule_test:
      - alertname: DeadLettersStranded
        eval_time: 5m
        exp_alerts: []
      - alertname: DeadLettersStranded
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: page, namespace: "n", pod: gate-1}
            exp_annotations:
              summary: 'The pod n/gate-1 is gone, and dead letters wait on its volume'
              action: 'Scale the StatefulSet up again until they are written. Do not delete its volume claims.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersstranded
  - name: AckproxyBrokerNotServed fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_brokers_unserved{instance="i"}', values: '1x5'}
    alert_rule_test:
      - alertname: AckproxyBrokerNotServed
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Clients do not see every broker through i'
              action: 'Read the id of the broker in the log of ackproxy, and give it a free port in listen.broker_ports.nodes.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxybrokernotserved
  - name: AckproxyBrokerNotServed is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_brokers_unserved{instance="i"}', values: '1 0x5'}
    alert_rule_test:
      - alertname: AckproxyBrokerNotServed
        eval_time: 5m
        exp_alerts: []
  - name: ShareConsumerHangs fires after one batch
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_unanswered_seconds{instance="i",group="billing",topic="orders"}', values: '0x70 0+60x20'}
      - {series: 'ackproxy_share_expired_locks_total{instance="i",group="billing",topic="orders"}', values: '0x70 20x20'}
    alert_rule_test:
      - alertname: ShareConsumerHangs
        eval_time: 72m
        exp_alerts: []
      - alertname: ShareConsumerHangs
        eval_time: 76m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i, group: billing, topic: orders}
            exp_annotations:
              summary: 'A consumer of billing behind i got records of orders, and does not acknowledge them'
              action: 'The last lease_lapsed event of this proxy names the consumer. Take a thread dump of it, and restart it.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareconsumerhangs
  - name: ShareConsumerHangs fires if the lock expired before the first scrape
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_unanswered_seconds{instance="i",group="billing",topic="orders"}', values: '200+60x10'}
      - {series: 'ackproxy_share_expired_locks_total{instance="i",group="billing",topic="orders"}', values: '2x10'}
    alert_rule_test:
      - alertname: ShareConsumerHangs
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i, group: billing, topic: orders}
            exp_annotations:
              summary: 'A consumer of billing behind i got records of orders, and does not acknowledge them'
              action: 'The last lease_lapsed event of this proxy names the consumer. Take a thread dump of it, and restart it.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareconsumerhangs
  - name: ShareConsumerHangs is quiet for a consumer that answers late, or leaves
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_unanswered_seconds{instance="i",group="billing",topic="orders"}', values: '0x10 60 0x20'}
      - {series: 'ackproxy_share_expired_locks_total{instance="i",group="billing",topic="orders"}', values: '0x10 20x20'}
    alert_rule_test:
      - alertname: ShareConsumerHangs
        eval_time: 12m
        exp_alerts: []
      - alertname: ShareConsumerHangs
        eval_time: 15m
        exp_alerts: []
      - alertname: ShareConsumerHangs
        eval_time: 25m
        exp_alerts: []
  - name: ShareConsumerHangs is quiet for transaction markers
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_unanswered_seconds{instance="i",group="billing",topic="orders"}', values: '0+60x20'}
      - {series: 'ackproxy_share_expired_locks_total{instance="i",group="billing",topic="orders"}', values: '0x20'}
    alert_rule_test:
      - alertname: ShareConsumerHangs
        eval_time: 15m
        exp_alerts: []
  - name: ShareRecordHeldLong fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_oldest_held_seconds{instance="i",group="billing",topic="orders"}', values: '0+60x40'}
    alert_rule_test:
      - alertname: ShareRecordHeldLong
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i, group: billing, topic: orders}
            exp_annotations:
              summary: 'A consumer of billing behind i has held a record of orders for 40m 0s'
              action: 'The consumer keeps renewing the lock. Run ackproxy report to find the record. If your jobs take this long, raise the threshold of the alert.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharerecordheldlong
  - name: ShareRecordHeldLong is quiet for long jobs that finish
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_oldest_held_seconds{instance="i",group="billing",topic="orders"}', values: '0+60x20 0+60x20'}
    alert_rule_test:
      - alertname: ShareRecordHeldLong
        eval_time: 20m
        exp_alerts: []
      - alertname: ShareRecordHeldLong
        eval_time: 40m
        exp_alerts: []
  - name: ShareWorkNearsLock fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_lock_used_ratio_bucket{instance="i",group="billing",topic="orders",le="0.8"}', values: '0+90x60'}
      - {series: 'ackproxy_share_lock_used_ratio_count{instance="i",group="billing",topic="orders"}', values: '0+100x60'}
    alert_rule_test:
      - alertname: ShareWorkNearsLock
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: ticket, group: billing, topic: orders}
            exp_annotations:
              summary: '10% of the records of orders take billing more than 80% of the lock duration'
              action: 'If the consumers get a little slower, records are processed twice. Limit the batch size with a fit_lock rule (not for bulk work, or Quarkus without retry-max-wait=1), renew the locks, or increase the lock duration of the group.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareworknearslock
  - name: ShareWorkNearsLock is quiet for one slow batch
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_lock_used_ratio_bucket{instance="i",group="billing",topic="orders",le="0.8"}', values: '0+100x20 2000+100x40'}
      - {series: 'ackproxy_share_lock_used_ratio_count{instance="i",group="billing",topic="orders"}', values: '0+100x20 2500+100x40'}
    alert_rule_test:
      - alertname: ShareWorkNearsLock
        eval_time: 25m
        exp_alerts: []
      - alertname: ShareWorkNearsLock
        eval_time: 35m
        exp_alerts: []
      - alertname: ShareWorkNearsLock
        eval_time: 45m
        exp_alerts: []
  - name: ShareWorkNearsLock is quiet for a few records
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_lock_used_ratio_bucket{instance="i",group="billing",topic="orders",le="0.8"}', values: '0+1x60'}
      - {series: 'ackproxy_share_lock_used_ratio_count{instance="i",group="billing",topic="orders"}', values: '0+2x60'}
    alert_rule_test:
      - alertname: ShareWorkNearsLock
        eval_time: 40m
        exp_alerts: []
  - name: SharePartitionBlocked fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_blocked_seconds{instance="i",group="billing",topic="orders",partition="3",proxy="pod-c"}', values: '60+60x10'}
    alert_rule_test:
      - alertname: SharePartitionBlocked
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: page, group: billing, topic: orders}
            exp_annotations:
              summary: 'A held record has blocked a partition of orders in billing for 10m 0s'
              action: 'The web UI names the record and its holder. If you restart that consumer, the record goes to another consumer.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharepartitionblocked
  - name: SharePartitionBlocked is quiet if the record is settled soon
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_blocked_seconds{instance="i",group="billing",topic="orders",partition="3",proxy="pod-c"}', values: '60 120 180 stale'}
    alert_rule_test:
      - alertname: SharePartitionBlocked
        eval_time: 2m
        exp_alerts: []
      - alertname: SharePartitionBlocked
        eval_time: 6m
        exp_alerts: []
  - name: ShareWorkFails fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_ongoing_findings{instance="i",kind="failing",group="billing",topic="orders"}', values: '1x20'}
    alert_rule_test:
      - alertname: ShareWorkFails
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: page, kind: failing, group: billing, topic: orders}
            exp_annotations:
              summary: 'ackproxy live finds failing in orders of billing'
              action: 'Run ackproxy report for the group. It says since when, on which pods, or which record is the cause.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareworkfails
  - name: ShareWorkFails is quiet without such a finding
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_ongoing_findings{instance="i",kind="failing"}', values: '0x20'}
      - {series: 'ackproxy_fleet_findings{instance="i",kind="failing",group="ended",topic="orders"}', values: '1x20'}
      - {series: 'ackproxy_fleet_findings{instance="i",kind="repeated",group="billing",topic="orders"}', values: '1x20'}
    alert_rule_test:
      - alertname: ShareWorkFails
        eval_time: 18m
        exp_alerts: []
  - name: ShareGroupFallsBehind fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_ongoing_findings{instance="i",kind="behind",group="billing",topic="orders"}', values: '1x20'}
    alert_rule_test:
      - alertname: ShareGroupFallsBehind
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: ticket, kind: behind, group: billing, topic: orders}
            exp_annotations:
              summary: 'billing is behind on orders'
              action: 'Run ackproxy report for the group. Its timeline has the arrivals, the work of each pod, and the errors.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharegroupfallsbehind
  - name: ShareGroupFallsBehind is quiet without such a finding
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_ongoing_findings{instance="i",kind="behind"}', values: '0x20'}
      - {series: 'ackproxy_fleet_findings{instance="i",kind="repeated",group="billing",topic="orders"}', values: '1x20'}
    alert_rule_test:
      - alertname: ShareGroupFallsBehind
        eval_time: 18m
        exp_alerts: []
  - name: ShareRecordsUnseen fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_findings{instance="i",kind="unseen",group="billing",topic="orders"}', values: '1x20'}
    alert_rule_test:
      - alertname: ShareRecordsUnseen
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: ticket, kind: unseen, group: billing, topic: orders}
            exp_annotations:
              summary: 'billing has passed records of orders that no proxy saw delivered'
              action: 'Look for a pod without a sidecar, a proxy that cannot reach the audit topic, or a retention that is too short.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharerecordsunseen
  - name: ShareRecordsUnseen is quiet without such a finding
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_findings{instance="i",kind="unseen"}', values: '0x20'}
      - {series: 'ackproxy_fleet_findings{instance="i",kind="repeated",group="billing",topic="orders"}', values: '1x20'}
    alert_rule_test:
      - alertname: ShareRecordsUnseen
        eval_time: 18m
        exp_alerts: []
  - name: DeadLettersLostFromSpool fires after a loss
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_spool_lost_total{instance="i",policy="dlq"}', values: '0x20 1x20'}
    alert_rule_test:
      - alertname: DeadLettersLostFromSpool
        eval_time: 2m
        exp_alerts: []
      - alertname: DeadLettersLostFromSpool
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Dead letters were lost from a spool of i'
              action: 'A pod was deleted before its dead letters were sent, or files in state.dir were damaged. ackproxy report --records lost names the records, and ackproxy dlq redrive --records replays them.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterslostfromspool
  - name: Kafka is down for ten minutes
    interval: 1m
    input_series:
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '1x40'}
      - {series: 'ackproxy_upstream_unreachable{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1",listener="bootstrap",upstream="kafka:9092"}', values: '0x5 1x9 0x25'}
      - {series: 'ackproxy_audit_send_errors_total{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '0x4 4+4x10 44x25'}
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2"}', values: '1x40'}
      - {series: 'ackproxy_upstream_unreachable{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2",listener="bootstrap",upstream="kafka:9092"}', values: '0x5 1x9 0x25'}
      - {series: 'ackproxy_audit_send_errors_total{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2"}', values: '0x4 4+4x10 44x25'}
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.3:9464",namespace="bank",pod="app-3"}', values: '1x40'}
      - {series: 'ackproxy_upstream_unreachable{job="ackproxy/ackproxy-sidecars",instance="10.0.0.3:9464",namespace="bank",pod="app-3",listener="bootstrap",upstream="kafka:9092"}', values: '0x5 1x9 0x25'}
      - {series: 'ackproxy_audit_send_errors_total{job="ackproxy/ackproxy-sidecars",instance="10.0.0.3:9464",namespace="bank",pod="app-3"}', values: '0x4 4+4x10 44x25'}
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.4:9464",namespace="shop",pod="app-4"}', values: '1x40'}
      - {series: 'ackproxy_upstream_unreachable{job="ackproxy/ackproxy-sidecars",instance="10.0.0.4:9464",namespace="shop",pod="app-4",listener="bootstrap",upstream="kafka:9092"}', values: '0x5 1x9 0x25'}
      - {series: 'ackproxy_audit_send_errors_total{job="ackproxy/ackproxy-sidecars",instance="10.0.0.4:9464",namespace="shop",pod="app-4"}', values: '0x4 4+4x10 44x25'}
      - {series: 'ackproxy_fleet_topic_up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live"}', values: '1x4 0x10 1x25'}
      - {series: 'ackproxy_fleet_ongoing_findings{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",kind="broker",group="billing",topic="orders",cause="acks_fail"}', values: '_x5 1x11 stale'}
      - {series: 'ackproxy_fleet_ongoing_findings{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",kind="failing",group="billing",topic="orders"}', values: '_x5 1x11 stale'}
    alert_rule_test:
      - alertname: AckproxyCannotReachBrokers
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Kafka is down or cannot be reached at kafka:9092. Proxies affected: 4, namely bank/app-3 shop/app-1 shop/app-2 and others'
              action: 'Check these brokers first. If they work, check the address, DNS, the firewall and TLS: the log of a named proxy has the error.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxycannotreachbrokers
      - alertname: AckproxyCannotReachBrokers
        eval_time: 16m
        exp_alerts: []
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{severity="page", alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="AckproxyCannotReachBrokers"}', value: 1}
  - name: Brokers restart in turn, and pods come and go
    interval: 1m
    input_series:
      - {series: 'ackproxy_upstream_unreachable{job="ackproxy/ackproxy-sidecars",instance="10.0.0.9:9464",namespace="shop",pod="app-9",listener="broker-1",upstream="kafka-1:9092"}', values: '0x3 1 1 1 0x20'}
      - {series: 'ackproxy_upstream_unreachable{job="ackproxy/ackproxy-sidecars",instance="10.0.0.9:9464",namespace="shop",pod="app-9",listener="broker-2",upstream="kafka-2:9092"}', values: '0x6 1 1 1 0x20'}
      - {series: 'ackproxy_upstream_unreachable{job="ackproxy/ackproxy-sidecars",instance="10.0.0.9:9464",namespace="shop",pod="app-9",listener="broker-3",upstream="kafka-3:9092"}', values: '0x9 1 1 1 0x20'}
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '_x2 0 0 0 1x30'}
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2"}', values: '_x4 0 0 0 1x30'}
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.3:9464",namespace="shop",pod="app-3"}', values: '_x6 0 0 0 1x30'}
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{severity="page", alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples: []
  - name: Sidecars never start, and the fleet page is down
    interval: 1m
    input_series:
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '0x12 stale'}
      - {series: 'up{job="pods",instance="10.0.0.2:9464",namespace="shop",pod="app-2",container="ackproxy"}', values: '0x12 stale'}
      - {series: 'up{job="ackproxy/other",instance="10.0.0.3:80"}', values: '0x40'}
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live"}', values: '0x40'}
    alert_rule_test:
      - alertname: AckproxyDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: page, namespace: shop}
            exp_annotations:
              summary: 'ackproxy does not start or respond in shop/app-1 shop/app-2'
              action: 'Its clients cannot reach Kafka, and the application beside a sidecar does not start. Read its last log lines, and the events of its pod.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxydown
      - alertname: AckproxyDown
        eval_time: 14m
        exp_alerts: []
      - alertname: AckproxyFleetPageCannotRead
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: ticket, job: ackproxy/ackproxy-sidecars, instance: "10.0.0.99:9464", namespace: ackproxy, pod: ackproxy-live-1}
            exp_annotations:
              summary: 'The web UI ackproxy/ackproxy-live-1 is down, or cannot read the audit topic'
              action: 'Read the cause on its standard error, and repair the connection, the credentials or the topic. Until then, no alert reports failing consumers or silent proxies.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyfleetpagecannotread
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{severity="page", alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="AckproxyDown"}', value: 1}
  - name: A sidecar with a wrong address is restarted again and again
    interval: 1m
    input_series:
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '1 0 1 0 0 0 0 0 1 0 0 0 0 0 1 stale'}
      - {series: 'ackproxy_upstream_unreachable{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1",listener="bootstrap",upstream="kafak:9092"}', values: '1 stale 1 stale _x4 1 stale _x4 1 stale'}
    alert_rule_test:
      - alertname: AckproxyCannotReachBrokers
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Kafka is down or cannot be reached at kafak:9092. Proxies affected: 1, namely shop/app-1'
              action: 'Check these brokers first. If they work, check the address, DNS, the firewall and TLS: the log of a named proxy has the error.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxycannotreachbrokers
      - alertname: AckproxyCannotReachBrokers
        eval_time: 16m
        exp_alerts: []
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{severity="page", alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="AckproxyCannotReachBrokers"}', value: 1}
  - name: The brokers store no acknowledgements of any group
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_topic_up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live"}', values: '1x40'}
      - {series: 'ackproxy_fleet_ongoing_findings{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",kind="broker",group="billing",topic="orders",cause="state_topic"}', values: '1x9 stale'}
      - {series: 'ackproxy_fleet_ongoing_findings{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",kind="broker",group="shipping",topic="orders",cause="state_topic"}', values: '1x9 stale'}
      - {series: 'ackproxy_fleet_ongoing_findings{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",kind="broker",group="reports",topic="orders",cause="throttled"}', values: '1x9 stale'}
    alert_rule_test:
      - alertname: KafkaBrokersFail
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'The brokers are at fault: state_topic. Groups affected: 2, namely billing shipping'
              action: 'Run ackproxy report. It names the broker, topic or partition. Restarting consumers does not help, and a replaced pod loses the dead letters in its spool.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#kafkabrokersfail
      - alertname: KafkaBrokersFail
        eval_time: 11m
        exp_alerts: []
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{severity="page", alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="KafkaBrokersFail"}', value: 1}
  - name: Pods are replaced with a spool that is stuck, has drained, or is on a volume
    interval: 1m
    input_series:
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '1x5 stale'}
      - {series: 'ackproxy_state_ephemeral{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '1x5 stale'}
      - {series: 'ackproxy_dlq_spool_age_seconds{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '0+60x5 stale'}
      - {series: 'ackproxy_dlq_spool_refused{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '0x5 stale'}
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2"}', values: '1x5 stale'}
      - {series: 'ackproxy_state_ephemeral{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2"}', values: '1x5 stale'}
      - {series: 'ackproxy_dlq_spool_age_seconds{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2"}', values: '0+60x4 0 stale'}
      - {series: 'ackproxy_dlq_spool_refused{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2"}', values: '0x5 stale'}
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.3:9464",namespace="shop",pod="gate-x7k2p"}', values: '1x5 stale'}
      - {series: 'ackproxy_state_ephemeral{job="ackproxy/ackproxy-sidecars",instance="10.0.0.3:9464",namespace="shop",pod="gate-x7k2p"}', values: '0x5 stale'}
      - {series: 'ackproxy_dlq_spool_age_seconds{job="ackproxy/ackproxy-sidecars",instance="10.0.0.3:9464",namespace="shop",pod="gate-x7k2p"}', values: '0+60x5 stale'}
      - {series: 'ackproxy_dlq_spool_refused{job="ackproxy/ackproxy-sidecars",instance="10.0.0.3:9464",namespace="shop",pod="gate-x7k2p"}', values: '0x5 stale'}
      - {series: 'ackproxy_fleet_lost_records{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",group="billing",topic="orders",cause="letter_lost"}', values: '_x8 3x9 stale'}
    alert_rule_test:
      - alertname: DeadLettersLostFromSpool
        eval_time: 5m
        exp_alerts: []
      - alertname: DeadLettersLostFromSpool
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Dead letters were lost from a spool of group=billing shop/app-1'
              action: 'A pod was deleted before its dead letters were sent, or files in state.dir were damaged. ackproxy report --records lost names the records, and ackproxy dlq redrive --records replays them.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterslostfromspool
      - alertname: DeadLettersLostFromSpool
        eval_time: 19m
        exp_alerts: []
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{severity="page", alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="DeadLetterTopicUnreachable"}', value: 1}
          - {labels: '{alertname="DeadLettersLostFromSpool"}', value: 1}
  - name: A pod is replaced with audit lines that it could not send
    interval: 1m
    input_series:
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '1x2 stale'}
      - {series: 'ackproxy_state_ephemeral{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '1x2 stale'}
      - {series: 'ackproxy_audit_backlog_bytes{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '9+9x2 stale'}
      - {series: 'ackproxy_audit_send_errors_total{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '1+4x2 stale'}
      - {series: 'ackproxy_share_acks_total{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '1x2 stale'}
      - {series: 'up{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="never-worked"}', values: '1x2 stale'}
      - {series: 'ackproxy_state_ephemeral{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="never-worked"}', values: '1x2 stale'}
      - {series: 'ackproxy_audit_backlog_bytes{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="never-worked"}', values: '9+9x2 stale'}
      - {series: 'ackproxy_audit_send_errors_total{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="never-worked"}', values: '1+4x2 stale'}
    alert_rule_test:
      - alertname: AckproxyAuditEventsLost
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'The audit log has lost events from shop/app-1'
              action: 'Check the disk of the audit log, and the audit topic. A gap event has the reason, unless the pod was deleted with its unsent events.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyauditeventslost
      - alertname: AckproxyAuditEventsLost
        eval_time: 14m
        exp_alerts: []
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{severity="page", alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="AckproxyAuditEventsLost"}', value: 1}
  - name: A loss comes before the first scrape of a new pod, or is old
    interval: 1m
    input_series:
      - {series: 'ackproxy_build_info{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '1x40'}
      - {series: 'process_start_time_seconds{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1"}', values: '0+0x40'}
      - {series: 'ackproxy_dlq_letters_total{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1",payload="unavailable"}', values: '1x40'}
      - {series: 'ackproxy_build_info{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2"}', values: '1x40'}
      - {series: 'process_start_time_seconds{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2"}', values: '-9000+0x40'}
      - {series: 'ackproxy_dlq_letters_total{job="ackproxy/ackproxy-sidecars",instance="10.0.0.2:9464",namespace="shop",pod="app-2",payload="unavailable"}', values: '1x40'}
    alert_rule_test:
      - alertname: DeadLettersWithoutPayload
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Dead letters have no key and no value in shop/app-1'
              action: 'Read the reason in the log. Usually max.message.bytes of the dead-letter topic is too small. ackproxy dlq redrive --reread replays the records from their source topic.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterswithoutpayload
      - alertname: DeadLettersWithoutPayload
        eval_time: 11m
        exp_alerts: []
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{severity="page", alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="DeadLettersWithoutPayload"}', value: 1}
  - name: The fleet page knows a loss of each cause
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_lost_records{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",group="no-dlq",topic="orders",cause="rejected"}', values: '2x9 stale'}
      - {series: 'ackproxy_fleet_lost_records{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",group="with-dlq",topic="orders",cause="rejected"}', values: '2x9 stale'}
      - {series: 'ackproxy_fleet_dead_lettered_records{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",group="with-dlq",topic="orders"}', values: '5x40'}
      - {series: 'ackproxy_fleet_lost_records{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",group="crashes",topic="orders",cause="delivery_limit"}', values: '2x9 stale'}
      - {series: 'ackproxy_fleet_lost_records{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",group="killed",topic="orders",cause="end_not_logged"}', values: '2x9 stale'}
      - {series: 'ackproxy_fleet_orphaned_records{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live"}', values: '2x40'}
      - {series: 'ackproxy_fleet_lost_records{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",group="deleted",topic="orders",cause="topic_deleted"}', values: '2x9 stale'}
      - {series: 'ackproxy_fleet_lost_records{job="ackproxy/ackproxy-sidecars",instance="10.0.0.99:9464",namespace="ackproxy",pod="ackproxy-live-1",container="live",group="late",topic="orders",cause="accepted_late"}', values: '2x9 stale'}
    alert_rule_test:
      - alertname: RejectsWithoutDeadLetter
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Rejected records have no dead letter in group=with-dlq'
              action: 'Repair the dead-letter topic: ackproxy validate --online checks it. If it works, look for a pod without a dlq policy.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#rejectswithoutdeadletter
      - alertname: RecordsGivenUpWithoutDeadLetter
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Records have reached the delivery limit without a dead letter in group=crashes'
              action: 'ackproxy report --records lost lists the records, and ackproxy dlq redrive --records replays them. A dlq policy keeps such records.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#recordsgivenupwithoutdeadletter
      - alertname: LastDeliveryDiedWithProxy
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'A proxy has died during the last delivery attempt of records, which may be lost. See group=killed'
              action: 'The web UI lists the records. Check whether they were processed, and replay them with ackproxy dlq redrive --records if not.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#lastdeliverydiedwithproxy
      - alertname: LastDeliveryDiedWithProxy
        eval_time: 12m
        exp_alerts: []
      - alertname: ShareRecordsLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Records were skipped or deleted with their topic in group=deleted'
              action: 'ackproxy report --records lost names the records and the cause.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharerecordslost
      - alertname: ShareRecordsLost
        eval_time: 12m
        exp_alerts: []
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{severity="page", alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="RejectsWithoutDeadLetter"}', value: 1}
          - {labels: '{alertname="RecordsGivenUpWithoutDeadLetter"}', value: 1}
          - {labels: '{alertname="LastDeliveryDiedWithProxy"}', value: 1}
          - {labels: '{alertname="ShareRecordsLost"}', value: 1}
  - name: A member hangs, and its client closes the idle connection
    interval: 1m
    input_series:
      - {series: 'ackproxy_share_absent_seconds{job="ackproxy/ackproxy-sidecars",instance="10.0.0.1:9464",namespace="shop",pod="app-1",group="billing",topic="orders"}', values: '10+60x6 stale'}
    alert_rule_test:
      - alertname: ShareConsumerHangs
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: ticket, job: ackproxy/ackproxy-sidecars, instance: "10.0.0.1:9464", namespace: shop, pod: app-1, group: billing, topic: orders}
            exp_annotations:
              summary: 'A consumer of billing behind shop/app-1 got records of orders, and does not acknowledge them'
              action: 'The last lease_lapsed event of this proxy names the consumer. Take a thread dump of it, and restart it.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareconsumerhangs
      - alertname: ShareConsumerHangs
        eval_time: 8m
        exp_alerts: []
    promql_expr_test:
      - expr: count by (alertname) (last_over_time(ALERTS{severity="page", alertstate="firing"}[1h]))
        eval_time: 40m
        exp_samples: []
