# Alerts for ackproxy. Add this file to rule_files of Prometheus. docs/alerts.md explains each alert.
# severity: page needs somebody now, ticket can wait until the morning.
# rules_test.yaml tests each alert: promtool test rules rules_test.yaml
#
# One fault gives one page, however many pods have it. So the first rules note for each pod what is wrong, under the
# name of the alert. The alert counts these, and its summary names some. Rules run in order: keep them in one group.
groups:
  - name: ackproxy
    rules:
      # A symptom becomes a fault once it has lasted for three minutes in the same pod.
      - record: ackproxy:symptom
        # A startup probe restarts a proxy that reaches no broker, so its last answer counts.
        expr: |
          max by (job, instance, namespace, pod, upstream) (
            ackproxy_upstream_unreachable == 1
            or last_over_time(ackproxy_upstream_unreachable[10m]) == 1 and on (job, instance) up == 0
          )
        labels: {alert: AckproxyCannotReachBrokers}
      - record: ackproxy:symptom
        # A proxy that has never answered is known by the name of its job or its container.
        expr: |
          max by (job, instance, namespace, pod) (
            up == 0 and on (job, instance) last_over_time(ackproxy_build_info[1d])
            or up{job=~"(.*/)?ackproxy[^/]*", container!="live"} == 0
              unless on (job, instance) last_over_time(ackproxy_fleet_topic_up[1d])
              unless on (job, instance) last_over_time(ackproxy_fleet_open_dead_letters_counted[1d])
            or up{container="ackproxy"} == 0 unless on (namespace, pod) ackproxy_build_info
          ) unless on (job, instance) ackproxy:symptom{alert="AckproxyCannotReachBrokers"}
        labels: {alert: AckproxyDown}
      - record: ackproxy:symptom
        expr: max by (job, instance, namespace, pod) (ackproxy_brokers_unserved > 0)
        labels: {alert: AckproxyBrokerNotServed}
      - record: ackproxy:symptom
        expr: max by (job, instance, namespace, pod, policy) (ackproxy_plugin_up == 0)
        labels: {alert: AckproxyPluginDown}
      - record: ackproxy:symptom
        # An application that exits tries again only every 5 minutes. Beside clients that work, it may be a stranger.
        expr: |
          max by (job, instance, namespace, pod) (ackproxy_sasl_refused_total >= 5 and increase(ackproxy_sasl_refused_total[6m]) > 0)
            unless on (job, instance) increase(ackproxy_responses_total{api=~"ShareFetch|Fetch|Produce"}[2m]) > 0
        labels: {alert: KafkaClientsCannotAuthenticate}
      - record: ackproxy:symptom
        # A backlog that has shrunk shows that the errors are over. A proxy that reaches no broker has that page instead.
        expr: |
          max by (job, instance, namespace, pod) (
            increase(ackproxy_audit_send_errors_total[2m]) > 0
              unless ackproxy_audit_backlog_bytes < max_over_time(ackproxy_audit_backlog_bytes[2m])
          ) unless on (job, instance) max_over_time(ackproxy:symptom{alert="AckproxyCannotReachBrokers"}[1m])
        labels: {alert: AckproxyAuditTopicUnreachable}
      - record: ackproxy:symptom
        # Without a spool, only ackproxy live knows. If the brokers fail, that has its own page.
        expr: |
          (
            max by (job, instance, namespace, pod) (ackproxy_dlq_spool_age_seconds > 20)
              unless on (job, instance) max_over_time(ackproxy:symptom{alert="AckproxyCannotReachBrokers"}[1m])
            or max by (group) (ackproxy_fleet_ongoing_findings{cause="dead_letter_topic"} > 0)
              unless on () (ackproxy_dlq_spool_age_seconds > 20 or ackproxy_fleet_topic_up == 0)
          ) unless on () ackproxy_fleet_ongoing_findings{cause=~"state_topic|no_leader|below_min_isr|acks_fail"} > 0
        labels: {alert: DeadLetterTopicUnreachable}
      - record: ackproxy:symptom
        expr: |
          max by (job, instance, namespace, pod) (ackproxy_dlq_unplaced > 0)
            unless on (job, instance) max_over_time(ackproxy:symptom{alert="AckproxyCannotReachBrokers"}[1m])
        labels: {alert: DeadLettersHaveNoPlace}

      # A loss is a fault at once, and for ten minutes. A pod can be gone before Prometheus has seen its counters, so
      # ackproxy live reports the same losses by group.
      - record: ackproxy:new_process
        # increase() misses what was counted before the first scrape.
        expr: ackproxy_build_info and on (job, instance) time() - process_start_time_seconds < 600
      - record: ackproxy:only_copy
        # 1 while data is stuck on a disk that goes with its pod.
        expr: |
          max by (job, instance, namespace, pod) (ackproxy_dlq_spool_age_seconds + ackproxy_dlq_spool_refused * 60 >= bool 60)
            and on (job, instance) ackproxy_state_ephemeral == 1
        labels: {alert: DeadLettersLostFromSpool}
      - record: ackproxy:only_copy
        # A sidecar that has never worked has only the line about its start.
        expr: |
          max by (job, instance, namespace, pod) (
            (min_over_time(ackproxy_audit_backlog_bytes[2m]) > bool 0)
              * (ackproxy_audit_backlog_bytes >= bool max_over_time(ackproxy_audit_backlog_bytes[2m]))
              * (increase(ackproxy_audit_send_errors_total[2m]) > bool 0)
          ) and on (job, instance) ackproxy_state_ephemeral == 1 and on (job, instance) ackproxy_share_acks_total
        labels: {alert: AckproxyAuditEventsLost}
      - record: ackproxy:loss
        expr: |
          max by (job, instance, namespace, pod) (
            increase(ackproxy_audit_events_total{result="dropped"}[10m]) > 0
            or ackproxy_audit_events_total{result="dropped"} > 0 and on (job, instance) ackproxy:new_process
          )
          or max by (job, instance, namespace, pod) (
            last_over_time(ackproxy:only_copy{alert="AckproxyAuditEventsLost"}[10m]) > 0 unless on (job, instance, pod) up
          )
        labels: {alert: AckproxyAuditEventsLost}
      - record: ackproxy:loss
        expr: |
          max by (job, instance, namespace, pod) (
            increase(ackproxy_dlq_spool_lost_total[10m]) > 0
            or ackproxy_dlq_spool_lost_total > 0 and on (job, instance) ackproxy:new_process
          )
          or max by (job, instance, namespace, pod) (
            last_over_time(ackproxy:only_copy{alert="DeadLettersLostFromSpool"}[10m]) > 0 unless on (job, instance, pod) up
          )
          or max by (group) (ackproxy_fleet_lost_records{cause="letter_lost"})
        labels: {alert: DeadLettersLostFromSpool}
      - record: ackproxy:loss
        expr: |
          max by (job, instance, namespace, pod) (
            increase(ackproxy_dlq_letters_total{payload="unavailable"}[10m]) > 0
            or ackproxy_dlq_letters_total{payload="unavailable"} > 0 and on (job, instance) ackproxy:new_process
          )
        labels: {alert: DeadLettersWithoutPayload}
      - record: ackproxy:loss
        # A group without any dead letter drops its Rejects on purpose.
        expr: |
          max by (job, instance, namespace, pod) (
            increase(ackproxy_dlq_offsets_total{result=~"withheld|forwarded"}[10m]) > 0
            or ackproxy_dlq_offsets_total{result=~"withheld|forwarded"} > 0 and on (job, instance) ackproxy:new_process
          )
          or max by (group) (ackproxy_fleet_lost_records{cause="rejected"} and on (group, topic) ackproxy_fleet_dead_lettered_records)
        labels: {alert: RejectsWithoutDeadLetter}
      - record: ackproxy:loss
        expr: |
          max by (job, instance, namespace, pod) (
            increase(ackproxy_dlq_lost_without_dlq_total[10m]) > 0
            or ackproxy_dlq_lost_without_dlq_total > 0 and on (job, instance) ackproxy:new_process
          )
          or max by (group) (ackproxy_fleet_lost_records{cause="delivery_limit"})
        labels: {alert: RecordsGivenUpWithoutDeadLetter}
      - record: ackproxy:loss
        expr: |
          max by (job, instance, namespace, pod) (
            ackproxy_fleet_orphaned_records > 0 unless ackproxy_fleet_orphaned_records <= ackproxy_fleet_orphaned_records offset 10m
          )
          unless on () ackproxy_fleet_lost_records{cause="end_not_logged"}
          or max by (group) (ackproxy_fleet_lost_records{cause="end_not_logged"})
        labels: {alert: LastDeliveryDiedWithProxy}
      - record: ackproxy:loss
        # With accepted_late, the work was done.
        expr: max by (group) (ackproxy_fleet_lost_records{cause!~"letter_lost|rejected|delivery_limit|end_not_logged|accepted_late"})
        labels: {alert: ShareRecordsLost}

      - record: ackproxy:fault
        # The label name has NAMESPACE/POD, or else the instance, or else group=GROUP. A busy proxy can fill its journal in
        # less than three minutes, so it does not wait for those.
        expr: |
          label_replace(label_replace(label_join(
            ackproxy:loss
            or ackproxy:symptom{alert="AckproxyAuditTopicUnreachable"} and on (job, instance) ackproxy_audit_backlog_fill_ratio > 0.1
            or ackproxy:symptom and ackproxy:symptom offset 1m and ackproxy:symptom offset 2m and ackproxy:symptom offset 3m,
          "name", "/", "namespace", "pod", "instance"),
          "name", "$1$2", "name", "[^/]*//(.*)|([^/]*/[^/]*)/.*"),
          "name", "group=$1", "group", "(.+)")

      - alert: AckproxyDown
        expr: count by (namespace) (count by (namespace, name) (ackproxy:fault{alert="AckproxyDown"}))
        labels: {severity: page}
        annotations:
          summary: >-
            ackproxy does not start or respond in
            {{- range $i, $_ := printf "count by (name) (ackproxy:fault{alert='AckproxyDown', namespace=%q})" $labels.namespace | query | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Its clients cannot reach Kafka, and the application beside a sidecar does not start. Read its last log lines, and the events of its pod.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxydown
      - alert: AckproxyCannotReachBrokers
        expr: count (count by (name) (ackproxy:fault{alert="AckproxyCannotReachBrokers"}))
        labels: {severity: page}
        annotations:
          summary: >-
            Kafka is down or cannot be reached at
            {{- range $i, $_ := query "count by (upstream) (ackproxy:fault{alert='AckproxyCannotReachBrokers'})" | sortByLabel "upstream" -}}
            {{ if lt $i 3 }} {{ or .Labels.upstream "an address" }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}. Proxies affected: {{ $value }}, namely
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='AckproxyCannotReachBrokers'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Check these brokers first. If they work, check the address, DNS, the firewall and TLS: the log of a named proxy has the error.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxycannotreachbrokers
      - alert: KafkaBrokersFail
        # If nobody reaches the brokers, that has its own page.
        expr: |
          count(count by (group) (
            ackproxy_fleet_ongoing_findings{cause=~"state_topic|no_leader|below_min_isr|acks_fail"} > 0
              unless on (job, instance) (ackproxy_fleet_topic_up == 0 and on () ackproxy:symptom{alert="AckproxyCannotReachBrokers"})
          ))
        for: 3m
        labels: {severity: page}
        annotations:
          summary: >-
            The brokers are at fault:
            {{- range $i, $_ := query "count by (cause) (ackproxy_fleet_ongoing_findings{cause=~'state_topic|no_leader|below_min_isr|acks_fail'} > 0)" | sortByLabel "cause" -}}
            {{ if lt $i 3 }} {{ .Labels.cause }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}. Groups affected: {{ $value }}, namely
            {{- range $i, $_ := query "count by (group) (ackproxy_fleet_ongoing_findings{cause=~'state_topic|no_leader|below_min_isr|acks_fail'} > 0)" | sortByLabel "group" -}}
            {{ if lt $i 3 }} {{ .Labels.group }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Run ackproxy report. It names the broker, topic or partition. Restarting consumers does not help, and a replaced pod loses the dead letters in its spool.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#kafkabrokersfail
      - alert: AckproxyBrokerNotServed
        expr: count (count by (name) (ackproxy:fault{alert="AckproxyBrokerNotServed"}))
        labels: {severity: page}
        annotations:
          summary: >-
            Clients do not see every broker through
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='AckproxyBrokerNotServed'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Read the id of the broker in the log of ackproxy, and give it a free port in listen.broker_ports.nodes.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxybrokernotserved
      - alert: AckproxyAuditEventsLost
        expr: count (count by (name) (ackproxy:fault{alert="AckproxyAuditEventsLost"}))
        labels: {severity: page}
        annotations:
          summary: >-
            The audit log has lost events from
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='AckproxyAuditEventsLost'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Check the disk of the audit log, and the audit topic. A gap event has the reason, unless the pod was deleted with its unsent events.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyauditeventslost
      - alert: AckproxyPolicyFails
        expr: |
          count by (namespace, policy, done) (
            rate(ackproxy_policy_failures_total[5m]) > ignoring (done) group_left () 0.01 * rate(ackproxy_policy_seconds_count[5m])
            and increase(ackproxy_policy_failures_total[5m]) > 2
          )
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: 'The policy {{ $labels.policy }} keeps failing{{ with $labels.namespace }} in {{ . }}{{ end }}'
          action: 'Read the error in the audit log. ackproxy applies on_failure to the acknowledgements instead: {{ $labels.done }}.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxypolicyfails
      - alert: AckproxyPolicyDecidesNothing
        expr: |
          count by (namespace, policy) (
            increase(ackproxy_policy_decisions_total{result="failed"}[2m]) > 0
            unless ignoring (result) increase(ackproxy_policy_decisions_total{result="made"}[2m]) > 0
          )
          unless on (namespace, policy) ackproxy:fault{alert="AckproxyPluginDown"}
        for: 3m
        labels: {severity: page}
        annotations:
          summary: 'Every decision of the policy {{ $labels.policy }} fails{{ with $labels.namespace }} in {{ . }}{{ end }}'
          action: 'Depending on on_failure, acknowledgements bypass the policy or deliveries are paused. Read the error in the audit log.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxypolicydecidesnothing
      - alert: AckproxyPolicyPausesGroup
        expr: count by (namespace) (max_over_time(ackproxy_paused_groups[2m]) > 0)
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'A failing policy keeps deliveries paused{{ with $labels.namespace }} in {{ . }}{{ end }}'
          action: 'Read in the log of ackproxy which policy fails, and why. ackproxy report names the groups.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxypolicypausesgroup
      - alert: AckproxyRulesStale
        expr: count by (namespace, policy) (ackproxy_rules_stale == 1)
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: 'The rules file of the policy {{ $labels.policy }} is broken or missing{{ with $labels.namespace }} in {{ . }}{{ end }}'
          action: 'The previous rules stay active, but new pods will not start. The log of ackproxy names the mistake.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyrulesstale
      - alert: AckproxyRulePausesGroup
        # The window bridges restarts of the proxies.
        expr: count by (namespace, rule) (max_over_time(ackproxy_rule_paused_groups[3m]) > 0)
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: 'The rule {{ $labels.rule }} has paused deliveries for an hour{{ with $labels.namespace }} in {{ . }}{{ end }}'
          action: 'Remove the rule when its cause is gone. Records that wait for longer than the retention of their topic are lost.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyrulepausesgroup
      - alert: AckproxyUnseenAcknowledgements
        # A client that reconnects may acknowledge old records once. That does not outlast the window.
        expr: sum by (namespace) (increase(ackproxy_unseen_acks_total[10m])) > 0
        for: 11m
        labels: {severity: ticket}
        annotations:
          summary: 'A client acknowledges records that it has received through another proxy{{ with $labels.namespace }} in {{ . }}{{ end }}'
          action: 'Its Rejects get no dead letter. Give the load balancer affinity by client address. The log of ackproxy names the client.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyunseenacknowledgements
      - alert: AckproxyPluginDown
        expr: count by (namespace, policy) (count by (namespace, policy, name) (ackproxy:fault{alert="AckproxyPluginDown"}))
        labels: {severity: page}
        annotations:
          summary: >-
            The plugin {{ $labels.policy }} is down in
            {{- range $i, $_ := printf "count by (name) (ackproxy:fault{alert='AckproxyPluginDown', namespace=%q})" $labels.namespace | query | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Read in the log of ackproxy why the plugin ended. Until it is back, on_failure decides what happens to acknowledgements.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyplugindown
      - alert: KafkaClientsCannotAuthenticate
        expr: count by (namespace) (count by (namespace, name) (ackproxy:fault{alert="KafkaClientsCannotAuthenticate"}))
        labels: {severity: page}
        annotations:
          summary: >-
            The brokers refuse the credentials of the application in
            {{- range $i, $_ := printf "count by (name) (ackproxy:fault{alert='KafkaClientsCannotAuthenticate', namespace=%q})" $labels.namespace | query | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'The application cannot reach Kafka, although its pod may look healthy. Check its SASL mechanism and credentials.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#kafkaclientscannotauthenticate
      - alert: AckproxyCertificateEnds
        expr: ackproxy_certificate_days_left < 7
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: 'The {{ if match "_ca$" $labels.side }}trusted CA {{ $labels.subject }} of {{ reReplaceAll "_ca$" "" $labels.side }}{{ else }}certificate of {{ $labels.side }}{{ end }}.tls on {{ with $labels.pod }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }} expires in {{ $value | printf "%.0f" }} days'
          action: '{{ if match "_ca$" $labels.side }}Put the current CA of the brokers into the trust store{{ else }}Replace the files of the certificate{{ end }}. ackproxy uses the new {{ if match "_ca$" $labels.side }}file{{ else }}ones{{ end }} without a restart.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxycertificateends
      - alert: ShareGroupTooSlow
        expr: |
          sum by (group, topic) (rate(ackproxy_share_acks_total{verdict="refused"}[15m]))
            / sum by (group, topic) (rate(ackproxy_share_acks_total[15m])) > 0.05
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: 'Brokers refuse {{ $value | humanizePercentage }} of the acknowledgements of {{ $labels.group }} for {{ $labels.topic }}'
          action: 'Consumers probably acknowledge after their locks have expired, and records are processed twice. Limit the batch size with a fit_lock rule (not for bulk work, or Quarkus without retry-max-wait=1), or increase the lock duration of the group.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharegrouptooslow
      - alert: ShareConsumerHangs
        # The count of expired locks leaves out transaction markers, which some clients let expire.
        expr: |
          max by (job, instance, namespace, pod, group, topic) (
            ackproxy_share_absent_seconds > 120
            or ackproxy_share_unanswered_seconds > 120
              and (increase(ackproxy_share_expired_locks_total[1h]) > 0
                or (ackproxy_share_expired_locks_total > 0 unless ackproxy_share_expired_locks_total offset 1h))
          )
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: 'A consumer of {{ $labels.group }} behind {{ with $labels.pod }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }} got records of {{ $labels.topic }}, and does not acknowledge them'
          action: 'The last lease_lapsed event of this proxy names the consumer. Take a thread dump of it, and restart it.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareconsumerhangs
      - alert: ShareRecordHeldLong
        expr: ackproxy_share_oldest_held_seconds > 1800
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: 'A consumer of {{ $labels.group }} behind {{ with $labels.pod }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }} has held a record of {{ $labels.topic }} for {{ $value | humanizeDuration }}'
          action: 'The consumer keeps renewing the lock. Run ackproxy report to find the record. If your jobs take this long, raise the threshold of the alert.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharerecordheldlong
      - alert: ShareWorkNearsLock
        expr: |
          1 - sum by (group, topic) (rate(ackproxy_share_lock_used_ratio_bucket{le="0.8"}[15m]))
            / sum by (group, topic) (rate(ackproxy_share_lock_used_ratio_count[15m])) > 0.05
          and sum by (group, topic) (increase(ackproxy_share_lock_used_ratio_count[15m])) > 50
        for: 20m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the records of {{ $labels.topic }} take {{ $labels.group }} more than 80% of the lock duration'
          action: 'If the consumers get a little slower, records are processed twice. Limit the batch size with a fit_lock rule (not for bulk work, or Quarkus without retry-max-wait=1), renew the locks, or increase the lock duration of the group.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareworknearslock
      - alert: SharePartitionBlocked
        # While the fleet page cannot read, it does not know what goes on.
        expr: max by (group, topic) (ackproxy_fleet_blocked_seconds unless on (job, instance) ackproxy_fleet_topic_up == 0)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: 'A held record has blocked a partition of {{ $labels.topic }} in {{ $labels.group }} for {{ $value | humanizeDuration }}'
          action: 'The web UI names the record and its holder. If you restart that consumer, the record goes to another consumer.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharepartitionblocked
      - alert: ShareWorkFails
        expr: |
          max by (kind, group, topic) (
            ackproxy_fleet_ongoing_findings{kind=~"failing|poison"} unless on (job, instance) ackproxy_fleet_topic_up == 0
          ) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'ackproxy live finds {{ $labels.kind }} in {{ $labels.topic }} of {{ $labels.group }}'
          action: 'Run ackproxy report for the group. It says since when, on which pods, or which record is the cause.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#shareworkfails
      - alert: ShareGroupFallsBehind
        expr: |
          max by (kind, group, topic) (
            ackproxy_fleet_ongoing_findings{kind=~"behind|slow"} or ackproxy_fleet_ongoing_findings{cause=~"throttled"}
          ) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.group }} is {{ if eq $labels.kind "broker" }}throttled by a quota{{ else }}{{ $labels.kind }}{{ end }} on {{ $labels.topic }}'
          action: 'Run ackproxy report for the group. Its timeline has the arrivals, the work of each pod, and the errors.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharegroupfallsbehind
      - alert: ShareRecordsUnseen
        expr: max by (kind, group, topic) (ackproxy_fleet_findings{kind="unseen"}) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: '{{ $labels.group }} has passed records of {{ $labels.topic }} that no proxy saw delivered'
          action: 'Look for a pod without a sidecar, a proxy that cannot reach the audit topic, or a retention that is too short.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharerecordsunseen
      - alert: DeadLettersOpen
        # Once it fires, it also lasts for a day in which the ackproxy live that counted the group is down or cannot count.
        expr: |
          time() - (
            min by (group, topic) (ackproxy_fleet_oldest_open_dead_letter_timestamp_seconds)
            or max by (group, topic) (
              last_over_time(ackproxy_fleet_oldest_open_dead_letter_timestamp_seconds[1d])
                unless on (job, instance) ackproxy_fleet_open_dead_letters_counted == 1
            )
              and on (group, topic) ALERTS{alertname="DeadLettersOpen"}
              unless on (group, topic) ackproxy_fleet_open_dead_letters
          ) > 3600
        labels: {severity: ticket}
        annotations:
          summary: 'Dead letters of {{ with $labels.group }}{{ . }} on {{ end }}{{ $labels.topic }} have been open for {{ $value | humanizeDuration }}'
          action: 'Run ackproxy dlq inspect --filter state=open. Fix the cause and replay them, or discard them. Overdue retries need only their scheduler and their group.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersopen
      - alert: DeadLettersUnconfirmed
        # The three signs have one remedy, so they share a ticket. It outlasts ackproxy live as DeadLettersOpen does.
        expr: |
          count(
            ackproxy_dlq_uncertain_denied > 0
            or increase(ackproxy_dlq_uncertain_dropped_total[1h]) > 0
            or time() - (
              ackproxy_fleet_oldest_unconfirmed_dead_letter_timestamp_seconds
              or last_over_time(ackproxy_fleet_oldest_unconfirmed_dead_letter_timestamp_seconds[1d])
                and on () ALERTS{alertname="DeadLettersUnconfirmed"}
                unless on (job, instance) ackproxy_fleet_open_dead_letters_counted == 1
                unless on (group, topic) ackproxy_fleet_unconfirmed_dead_letters
            ) > 3600
          )
        labels: {severity: ticket}
        annotations:
          summary: 'Dead letters are unconfirmed or cannot be written, because the delivery limit of their group is not known'
          action: 'Grant DescribeConfigs on the group and the cluster, or set group.delivery_limit. Then grant the DLQ topic, and settle what ackproxy dlq inspect --filter state=unconfirmed lists.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersunconfirmed
      - alert: DeadLetterTopicUnreachable
        expr: count (count by (name) (ackproxy:fault{alert="DeadLetterTopicUnreachable"}))
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            Dead letters cannot be written by
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='DeadLetterTopicUnreachable'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Run ackproxy validate --online with the settings of such a proxy, and repair what it names. A replaced pod loses the dead letters in its spool.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettertopicunreachable
      - alert: DeadLettersHaveNoPlace
        expr: count (count by (name) (ackproxy:fault{alert="DeadLettersHaveNoPlace"}))
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            Neither their topic nor the spool takes the dead letters of
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='DeadLettersHaveNoPlace'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Repair the dead-letter topic, or the spool. The log names both causes. Until then their groups are paused, and a restart can lose the dead letters.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettershavenoplace
      - alert: DeadLettersWait
        expr: ackproxy_dlq_spool_age_seconds > 600
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'Dead letters of the policy {{ $labels.policy }} have waited for {{ $value | humanizeDuration }} on {{ with $labels.pod }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }}'
          action: 'Read in the log why their topic cannot be written. Do not delete the state directory: it has the only copy of these records.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterswait
      - alert: DeadLettersStranded
        expr: |
          last_over_time((max by (namespace, pod) (ackproxy_dlq_spool_age_seconds{pod=~".+-[0-9]{1,3}"} + ackproxy_dlq_spool_refused))[1d:15s]) > 0
            unless on (namespace, pod) ackproxy_dlq_spool_age_seconds
            unless on (namespace, pod) last_over_time(ackproxy_state_ephemeral[1d]) == 1
        for: 10m
        labels: {severity: page}
        annotations:
          summary: 'The pod {{ $labels.namespace }}/{{ $labels.pod }} is gone, and dead letters wait on its volume'
          action: 'Scale the StatefulSet up again until they are written. Do not delete its volume claims.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersstranded
      - alert: DeadLettersRefused
        expr: ackproxy_dlq_spool_refused > 0
        labels: {severity: ticket}
        annotations:
          summary: '{{ $value }} dead letters of the policy {{ $labels.policy }} on {{ with $labels.pod }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }} cannot be written to any topic'
          action: 'Run ackproxy dlq inspect on the spool, to see which dead letters were refused, and why. Usually they are too large for their topic.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadlettersrefused
      - alert: DeadLettersWithoutPolicy
        expr: ackproxy_dlq_stranded_spools > 0
        labels: {severity: ticket}
        annotations:
          summary: 'Dead letters wait in a spool on {{ with $labels.pod }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }}, but no policy delivers them'
          action: 'Configure a dlq policy with the name that the log gives, until its spool is empty. Do not delete the state directory.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterswithoutpolicy
      - alert: DeadLetterSpoolUnusable
        expr: ackproxy_dlq_spool_usable == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'The policy {{ $labels.policy }} on {{ with $labels.pod }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }} cannot use its spool for dead letters'
          action: 'Read the reason in the log. Usually the disk is full, the state directory cannot be written, or another ackproxy uses it.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterspoolunusable
      - alert: DeadLettersLostFromSpool
        expr: count (count by (name) (ackproxy:fault{alert="DeadLettersLostFromSpool"}))
        labels: {severity: page}
        annotations:
          summary: >-
            Dead letters were lost from a spool of
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='DeadLettersLostFromSpool'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'A pod was deleted before its dead letters were sent, or files in state.dir were damaged. ackproxy report --records lost names the records, and ackproxy dlq redrive --records replays them.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterslostfromspool
      - alert: DeadLettersWithoutPayload
        expr: count (count by (name) (ackproxy:fault{alert="DeadLettersWithoutPayload"}))
        labels: {severity: page}
        annotations:
          summary: >-
            Dead letters have no key and no value in
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='DeadLettersWithoutPayload'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Read the reason in the log. Usually max.message.bytes of the dead-letter topic is too small. ackproxy dlq redrive --reread replays the records from their source topic.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#deadletterswithoutpayload
      - alert: RejectsWithoutDeadLetter
        expr: count (count by (name) (ackproxy:fault{alert="RejectsWithoutDeadLetter"}))
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            Rejected records have no dead letter in
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='RejectsWithoutDeadLetter'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Repair the dead-letter topic: ackproxy validate --online checks it. If it works, look for a pod without a dlq policy.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#rejectswithoutdeadletter
      - alert: RecordsGivenUpWithoutDeadLetter
        expr: count (count by (name) (ackproxy:fault{alert="RecordsGivenUpWithoutDeadLetter"}))
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            Records have reached the delivery limit without a dead letter in
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='RecordsGivenUpWithoutDeadLetter'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'ackproxy report --records lost lists the records, and ackproxy dlq redrive --records replays them. A dlq policy keeps such records.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#recordsgivenupwithoutdeadletter
      - alert: ShareRecordsLost
        expr: count (count by (name) (ackproxy:fault{alert="ShareRecordsLost"}))
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            Records were skipped or deleted with their topic in
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='ShareRecordsLost'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'ackproxy report --records lost names the records and the cause.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#sharerecordslost
      - alert: AckproxyAuditTopicUnreachable
        expr: count (count by (name) (ackproxy:fault{alert="AckproxyAuditTopicUnreachable"}))
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            The audit topic cannot be written by
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='AckproxyAuditTopicUnreachable'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'Run ackproxy validate --online, and repair what it names. Audit events wait on the disk until it is full, so do not delete the pods.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyaudittopicunreachable
      - alert: AckproxyJournalFails
        expr: increase(ackproxy_audit_intent_failures_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.pod }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }} cannot journal acknowledgements'
          action: 'Check the disk of state.dir, or raise audit.journal.max_bytes.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyjournalfails
      - alert: AckproxyFellSilent
        # The metric counts a proxy for an hour.
        expr: ackproxy_fleet_proxies{state="silent"} > 0 unless ackproxy_fleet_proxies <= ackproxy_fleet_proxies offset 12m
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: 'The web UI {{ with $labels.pod }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }} gets no heartbeats from a proxy'
          action: 'The web UI names the proxy. Find out whether its pod is gone or cannot reach the audit topic.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyfellsilent
      - alert: LastDeliveryDiedWithProxy
        expr: count (count by (name) (ackproxy:fault{alert="LastDeliveryDiedWithProxy"}))
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            A proxy has died during the last delivery attempt of records, which may be lost. See
            {{- range $i, $_ := query "count by (name) (ackproxy:fault{alert='LastDeliveryDiedWithProxy'})" | sortByLabel "name" -}}
            {{ if lt $i 3 }} {{ .Labels.name }}{{ else if eq $i 3 }} and others{{ end }}{{ end }}
          action: 'The web UI lists the records. Check whether they were processed, and replay them with ackproxy dlq redrive --records if not.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#lastdeliverydiedwithproxy
      - alert: AckproxyFleetPageCannotRead
        expr: |
          max by (job, instance, namespace, pod) (
            ackproxy_fleet_topic_up == 0
            or up == 0 and on (job, instance) last_over_time(ackproxy_fleet_topic_up[1d])
            or up == 0 and on (job, instance) last_over_time(ackproxy_fleet_open_dead_letters_counted[1d])
            or up{job=~"(.*/)?ackproxy[^/]*", container="live"} == 0
          )
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: 'The web UI {{ with $labels.pod }}{{ $labels.namespace }}/{{ . }}{{ else }}{{ $labels.instance }}{{ end }} is down, or cannot read the audit topic'
          action: 'Read the cause on its standard error, and repair the connection, the credentials or the topic. Until then, no alert reports failing consumers or silent proxies.'
          runbook_url: https://github.com/ackproxy/ackproxy/blob/main/docs/alerts.md#ackproxyfleetpagecannotread
