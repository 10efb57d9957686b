# Alerts for ackproxy. Add this file to rule_files of Prometheus. docs/alerts.md explains each alert.
# severity: page needs somebody now, ticket can wait until the morning.
# FILE in an action is the configuration of the proxy.
# rules_test.yaml tests each alert: promtool test rules rules_test.yaml
groups:
  - name: ackproxy
    rules:
      - alert: AckproxyDown
        expr: up == 0 and on (job, instance) last_over_time(ackproxy_build_info[1d])
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'ackproxy {{ $labels.instance }} does not answer'
          action: 'Clients that connect through it probably cannot reach Kafka. Check whether the process runs, and read its last log lines.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxydown
      - alert: AckproxyCannotReachBrokers
        expr: increase(ackproxy_connections_total{side="broker", result="dial_error"}[2m]) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: 'ackproxy {{ $labels.instance }} cannot connect to a broker'
          action: 'Run ackproxy validate -c FILE --online on the machine of ackproxy. It asks each broker and names the fault.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxycannotreachbrokers
      - alert: AckproxyBrokerNotServed
        expr: ackproxy_brokers_unserved > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'Clients of ackproxy {{ $labels.instance }} do not see every broker'
          action: 'Read the id of the broker in the log of ackproxy, and give it a free port in listen.broker_ports.nodes.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxybrokernotserved
      - alert: AckproxyAuditEventsLost
        expr: increase(ackproxy_audit_events_total{result="dropped"}[10m]) > 0
        labels: {severity: page}
        annotations:
          summary: 'The audit log {{ $labels.stream }} of {{ $labels.instance }} is incomplete'
          action: 'Check the disk of the audit log: it is probably full or slow. The gap line in the audit log has the reason.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyauditeventslost
      - alert: AckproxyPolicyFails
        expr: increase(ackproxy_policy_failures_total[10m]) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'The policy {{ $labels.policy }} fails on {{ $labels.instance }}'
          action: 'Read the error in the audit log. ackproxy does this with the acknowledgements instead: {{ $labels.done }}.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxypolicyfails
      - alert: AckproxyPluginDown
        expr: ackproxy_plugin_up == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'The plugin {{ $labels.policy }} is down on {{ $labels.instance }}'
          action: 'Read in the log of ackproxy why the plugin ended. Until it is back, on_failure decides what happens to acknowledgements.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyplugindown
      - alert: AckproxyCertificateEnds
        expr: ackproxy_certificate_days_left < 7
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: 'The certificate of {{ $labels.side }}.tls on {{ $labels.instance }} expires in {{ $value | printf "%.0f" }} days'
          action: 'Replace the files of the certificate. ackproxy uses the new ones without a restart.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxycertificateends
      - alert: ShareGroupTooSlow
        expr: |
          sum by (group, topic) (rate(ackproxy_share_acks_total{verdict="refused"}[15m]))
            / sum by (group, topic) (rate(ackproxy_share_acks_total[15m])) > 0.05
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'Brokers refuse {{ $value | humanizePercentage }} of the acknowledgements of {{ $labels.group }} for {{ $labels.topic }}'
          action: 'Consumers probably answer after their locks have expired, and records are processed twice. Fetch fewer records at once, or increase the lock time of the group.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharegrouptooslow
      - alert: ShareConsumerHangs
        # The second condition leaves out transaction markers, which some clients let expire.
        expr: |
          ackproxy_share_unanswered_seconds > 120
            and (increase(ackproxy_share_expired_locks_total[1h]) > 0
              or (ackproxy_share_expired_locks_total > 0 unless ackproxy_share_expired_locks_total offset 1h))
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: 'A consumer of {{ $labels.group }} behind {{ $labels.instance }} lets locks of {{ $labels.topic }} expire, and does not answer'
          action: 'The last lease_lapsed line of this proxy names the consumer. Take a thread dump of it, and restart it.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareconsumerhangs
      - alert: ShareRecordHeldLong
        expr: ackproxy_share_oldest_held_seconds > 1800
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: 'A consumer of {{ $labels.group }} behind {{ $labels.instance }} has held a record of {{ $labels.topic }} for {{ $value | humanizeDuration }}'
          action: 'It keeps renewing the lock. Run ackproxy report to find the record. If your jobs take this long, raise the threshold of the alert.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharerecordheldlong
      - alert: ShareWorkNearsLock
        expr: |
          1 - sum by (group, topic) (rate(ackproxy_share_lock_used_ratio_bucket{le="0.8"}[15m]))
            / sum by (group, topic) (rate(ackproxy_share_lock_used_ratio_count[15m])) > 0.05
          and sum by (group, topic) (increase(ackproxy_share_lock_used_ratio_count[15m])) > 50
        for: 20m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the records of {{ $labels.topic }} take {{ $labels.group }} more than 80 % of the lock'
          action: 'If they get a little slower, records are processed twice. Fetch fewer records at once, renew the locks, or increase the lock time of the group.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareworknearslock
      - alert: SharePartitionBlocked
        expr: max by (group, topic, partition) (ackproxy_fleet_blocked_seconds)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: 'One record has kept {{ $labels.topic }}/{{ $labels.partition }} from going on in {{ $labels.group }} for {{ $value | humanizeDuration }}'
          action: 'The fleet page names the record and its holder. If you restart that consumer, the record goes to another one.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharepartitionblocked
      - alert: ShareWorkFails
        expr: max by (kind, group, topic) (ackproxy_fleet_ongoing_findings{kind=~"broker|failing|poison"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'ackproxy live finds {{ $labels.kind }} in {{ $labels.topic }} of {{ $labels.group }}'
          action: 'Run ackproxy report for the group. It says since when, on which pods, or which record is the cause.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareworkfails
      - alert: ShareGroupFallsBehind
        expr: max by (kind, group, topic) (ackproxy_fleet_ongoing_findings{kind=~"behind|slow"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.group }} is {{ $labels.kind }} on {{ $labels.topic }}'
          action: 'Run ackproxy report for the group. It has the rates, and says whether more pods will help.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharegroupfallsbehind
      - alert: ShareRecordsUnseen
        expr: max by (kind, group, topic) (ackproxy_fleet_findings{kind="unseen"}) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.group }} has passed records of {{ $labels.topic }} that no proxy saw delivered'
          action: 'Look for a pod without a sidecar, a proxy that cannot reach the audit topic, or a retention that is too short.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharerecordsunseen
      - alert: DeadLettersWait
        expr: ackproxy_dlq_spool_age_seconds > 600
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'Dead letters of the policy {{ $labels.policy }} have waited for {{ $value | humanizeDuration }} on {{ $labels.instance }}'
          action: 'Read in the log why their topic cannot be written. Do not delete the state directory: it has the only copy of these records.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterswait
      - alert: DeadLettersStranded
        expr: |
          last_over_time((max by (namespace, pod) (ackproxy_dlq_spool_age_seconds{pod=~".+-[0-9]{1,3}"} + ackproxy_dlq_spool_refused))[1d:15s]) > 0
            unless on (namespace, pod) ackproxy_dlq_spool_age_seconds
        for: 10m
        labels: {severity: page}
        annotations:
          summary: 'The pod {{ $labels.pod }} is gone, and dead letters wait on its volume'
          action: 'Scale the StatefulSet up again until they are written. Do not delete its volume claims.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersstranded
      - alert: DeadLettersRefused
        expr: ackproxy_dlq_spool_refused > 0
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value }} dead letters of the policy {{ $labels.policy }} on {{ $labels.instance }} cannot be written to any topic'
          action: 'Run ackproxy dlq inspect -c FILE to see which letters, and why. Usually they are too large for their topic.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersrefused
      - alert: DeadLetterSpoolUnusable
        expr: ackproxy_dlq_spool_usable == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'The policy {{ $labels.policy }} on {{ $labels.instance }} cannot use its spool for dead letters'
          action: 'Read the reason in the log. Usually the disk is full, the state directory cannot be written, or another ackproxy uses it.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterspoolunusable
      - alert: DeadLettersLostFromSpool
        expr: increase(ackproxy_dlq_spool_lost_total[10m]) > 0
        labels: {severity: page}
        annotations:
          summary: 'The spool of the policy {{ $labels.policy }} on {{ $labels.instance }} has lost dead letters'
          action: 'Something has damaged or removed files in state.dir. The audit log names the records: read them from their source topic.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterslostfromspool
      - alert: DeadLettersWithoutPayload
        expr: increase(ackproxy_dlq_letters_total{payload="unavailable"}[10m]) > 0
        labels: {severity: page}
        annotations:
          summary: 'Dead letters have no key and no value: policy {{ $labels.policy }} on {{ $labels.instance }}'
          action: 'Read the reason in the log. Usually max.message.bytes of the dead-letter topic is too small. Save the records from their source topic.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterswithoutpayload
      - alert: RejectsWithoutDeadLetter
        expr: increase(ackproxy_dlq_offsets_total{result=~"withheld|forwarded"}[10m]) > 0
        labels: {severity: page}
        annotations:
          summary: 'Rejected records have no dead letter: policy {{ $labels.policy }} on {{ $labels.instance }}, acknowledgements {{ $labels.result }}'
          action: 'Repair the dead-letter topic. ackproxy validate -c FILE --online checks it.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#rejectswithoutdeadletter
      - alert: RecordsGivenUpWithoutDeadLetter
        expr: increase(ackproxy_dlq_lost_without_dlq_total[10m]) > 0
        labels: {severity: page}
        annotations:
          summary: 'A group lost records without a dead letter: policy {{ $labels.policy }} on {{ $labels.instance }}'
          action: 'Consumers did not answer before the lock of the last delivery expired. Find the records with ackproxy tail --type presumed_archived.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#recordsgivenupwithoutdeadletter
      - alert: AckproxyAuditTopicUnreachable
        expr: increase(ackproxy_audit_send_errors_total[2m]) > 0
        for: 3m
        labels: {severity: page}
        annotations:
          summary: '{{ $labels.instance }} cannot write to the audit topic'
          action: 'Run ackproxy validate -c FILE --online, and repair what it names. Lines wait in the journal until it is full, so do not delete the pod.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyaudittopicunreachable
      - alert: AckproxyJournalFails
        expr: increase(ackproxy_audit_intent_failures_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.instance }} cannot journal acknowledgements'
          action: 'Check the disk of state.dir, or raise audit.journal.max_bytes.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyjournalfails
      - alert: AckproxyFellSilent
        expr: ackproxy_fleet_proxies{state="silent"} > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: 'The fleet page {{ $labels.instance }} misses a proxy'
          action: 'The page names it. Find out whether its pod is gone or cannot reach the audit topic.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyfellsilent
      - alert: LastDeliveryDiedWithProxy
        expr: ackproxy_fleet_orphaned_records > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: 'The fleet page {{ $labels.instance }} knows records that may be lost without a dead letter'
          action: 'The page names them. Check whether they were processed, and produce them again if not.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#lastdeliverydiedwithproxy
      - alert: AckproxyFleetPageCannotRead
        expr: ackproxy_fleet_topic_up == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'The fleet page {{ $labels.instance }} cannot read the audit topic'
          action: 'Read the cause on its standard error, and repair the connection, the login or the topic. Until then, nobody notices silent proxies.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyfleetpagecannotread
