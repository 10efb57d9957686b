# For each alert: one case that fires it, and one that does not.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: AckproxyDown fires
    interval: 1m
    input_series:
      - {series: 'up{job="a",instance="i"}', values: '1 1 0x180'}
      - {series: 'ackproxy_build_info{job="a",instance="i",version="1"}', values: '1 1 _x180'}
    alert_rule_test:
      - alertname: AckproxyDown
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: page, job: a, instance: i}
            exp_annotations:
              summary: 'ackproxy i does not answer'
              action: 'Clients that connect through it probably cannot reach Kafka. Check whether the process runs, and read its last log lines.'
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
      - {series: 'ackproxy_connections_total{instance="i",side="broker",result="dial_error"}', values: '0+3x20'}
    alert_rule_test:
      - alertname: AckproxyCannotReachBrokers
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: page, instance: i, side: broker, result: dial_error}
            exp_annotations:
              summary: 'ackproxy i cannot connect to a broker'
              action: 'Run ackproxy validate -c FILE --online on the machine of ackproxy. It asks each broker and names the fault.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxycannotreachbrokers
  - name: AckproxyCannotReachBrokers is quiet while brokers restart one after the other
    interval: 1m
    input_series:
      - {series: 'ackproxy_connections_total{instance="i",side="broker",result="dial_error"}', values: '0 5 5 5 10 10 10 15 15 15 20x20'}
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
          - exp_labels: {severity: page, instance: i, stream: audit, result: dropped}
            exp_annotations:
              summary: 'The audit log audit of i is incomplete'
              action: 'Check the disk of the audit log: it is probably full or slow. The gap line in the audit log has the reason.'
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
      - {series: 'ackproxy_policy_failures_total{instance="i",policy="p",done="forward"}', values: '0+1x20'}
    alert_rule_test:
      - alertname: AckproxyPolicyFails
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: ticket, instance: i, policy: p, done: forward}
            exp_annotations:
              summary: 'The policy p fails on i'
              action: 'Read the error in the audit log. ackproxy does this with the acknowledgements instead: forward.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxypolicyfails
  - name: AckproxyPolicyFails is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_policy_failures_total{instance="i",policy="p",done="forward"}', values: '5x20'}
    alert_rule_test:
      - alertname: AckproxyPolicyFails
        eval_time: 12m
        exp_alerts: []
  - name: AckproxyPluginDown fires
    interval: 1m
    input_series:
      - {series: 'ackproxy_plugin_up{instance="i",policy="p"}', values: '0x10'}
    alert_rule_test:
      - alertname: AckproxyPluginDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: page, instance: i, policy: p}
            exp_annotations:
              summary: 'The plugin p is down on i'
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
              action: 'Consumers probably answer after their locks have expired, and records are processed twice. Fetch fewer records at once, or increase the lock time of the group.'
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
              action: 'Run ackproxy dlq inspect -c FILE to see which letters, and why. Usually they are too large for their topic.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersrefused
  - name: DeadLettersRefused is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_dlq_spool_refused{instance="i",policy="p"}', values: '0x20'}
    alert_rule_test:
      - alertname: DeadLettersRefused
        eval_time: 12m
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
          - exp_labels: {severity: page, instance: i, policy: p, payload: unavailable}
            exp_annotations:
              summary: 'Dead letters have no key and no value: policy p on i'
              action: 'Read the reason in the log. Usually max.message.bytes of the dead-letter topic is too small. Save the records from their source topic.'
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
          - exp_labels: {severity: page, instance: i, policy: p, result: withheld}
            exp_annotations:
              summary: 'Rejected records have no dead letter: policy p on i, acknowledgements withheld'
              action: 'Repair the dead-letter topic. ackproxy validate -c FILE --online checks it.'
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
          - exp_labels: {severity: page, instance: i, policy: p}
            exp_annotations:
              summary: 'A group lost records without a dead letter: policy p on i'
              action: 'Consumers did not answer before the lock of the last delivery expired. Find the records with ackproxy tail --type presumed_archived.'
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
          - exp_labels: {severity: page, instance: i}
            exp_annotations:
              summary: 'i cannot write to the audit topic'
              action: 'Run ackproxy validate -c FILE --online, and repair what it names. Lines wait in the journal until it is full, so do not delete the pod.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyaudittopicunreachable
  - name: AckproxyAuditTopicUnreachable is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_audit_send_errors_total{instance="i"}', values: '4x20'}
    alert_rule_test:
      - alertname: AckproxyAuditTopicUnreachable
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
              summary: 'The fleet page i misses a proxy'
              action: 'The page names it. Find out whether its pod is gone or cannot reach the audit topic.'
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
          - exp_labels: {severity: page, instance: i}
            exp_annotations:
              summary: 'The fleet page i knows records that may be lost without a dead letter'
              action: 'The page names them. Check whether they were processed, and produce them again if not.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#lastdeliverydiedwithproxy
  - name: LastDeliveryDiedWithProxy is quiet
    interval: 1m
    input_series:
      - {series: 'ackproxy_fleet_orphaned_records{instance="i"}', values: '0x20'}
    alert_rule_test:
      - alertname: LastDeliveryDiedWithProxy
        eval_time: 8m
        exp_alerts: []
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
              summary: 'The fleet page i cannot read the audit topic'
              action: 'Read the cause on its standard error, and repair the connection, the login or the topic. Until then, nobody notices silent proxies.'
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
              summary: 'The pod gate-1 is gone, and dead letters wait on its volume'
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
          - exp_labels: {severity: page, instance: i}
            exp_annotations:
              summary: 'Clients of ackproxy i do not see every broker'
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
              summary: 'A consumer of billing behind i lets locks of orders expire, and does not answer'
              action: 'The last lease_lapsed line of this proxy names the consumer. Take a thread dump of it, and restart it.'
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
              summary: 'A consumer of billing behind i lets locks of orders expire, and does not answer'
              action: 'The last lease_lapsed line of this proxy names the consumer. Take a thread dump of it, and restart it.'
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
              action: 'It keeps renewing the lock. Run ackproxy report to find the record. If your jobs take this long, raise the threshold of the alert.'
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
              summary: '10% of the records of orders take billing more than 80 % of the lock'
              action: 'If they get a little slower, records are processed twice. Fetch fewer records at once, renew the locks, or increase the lock time of the group.'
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
          - exp_labels: {severity: page, group: billing, topic: orders, partition: "3"}
            exp_annotations:
              summary: 'One record has kept orders/3 from going on in billing for 10m 0s'
              action: 'The fleet page names the record and its holder. If you restart that consumer, the record goes to another one.'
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
              action: 'Run ackproxy report for the group. It has the rates, and says whether more pods will help.'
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
          - exp_labels: {severity: page, instance: i, policy: dlq}
            exp_annotations:
              summary: 'The spool of the policy dlq on i has lost dead letters'
              action: 'Something has damaged or removed files in state.dir. The audit log names the records: read them from their source topic.'
              runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterslostfromspool
