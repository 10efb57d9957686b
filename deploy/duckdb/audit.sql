-- Views of the audit log, for docs/queries.md. Change both paths in read_json if your files have other names.

CREATE MACRO event_fields() AS {
  type: 'VARCHAR', id: 'VARCHAR', stream: 'STRUCT(id VARCHAR, seq BIGINT)', time: 'STRUCT(request TIMESTAMP, event TIMESTAMP)',
  proxy: 'STRUCT(instance VARCHAR)', request: 'STRUCT(connection VARCHAR, correlation_id BIGINT)',
  actor: 'STRUCT(principal VARCHAR, claimed STRUCT(client_id VARCHAR), member_id VARCHAR)',
  target: 'STRUCT("group" VARCHAR, topic VARCHAR, topic_id VARCHAR, partition INTEGER)',
  ack: 'STRUCT(asked STRUCT("first" BIGINT, "last" BIGINT, type VARCHAR, superseded BOOLEAN)[],
               delivery STRUCT("first" BIGINT, "last" BIGINT, acquired TIMESTAMP, held_ms DOUBLE, lock_ms DOUBLE)[])',
  lease: 'STRUCT(ranges STRUCT("first" BIGINT, "last" BIGINT, "count" INTEGER, acquired TIMESTAMP, held_ms DOUBLE, lock_ms DOUBLE)[],
                 markers BIGINT[], reason VARCHAR)',
  verdict: 'STRUCT(state VARCHAR, error_name VARCHAR, reason VARCHAR)', anomalies: 'VARCHAR[]',
  policy: 'STRUCT(name VARCHAR, action VARCHAR, reason VARCHAR)[]', control: 'JSON',
  dead_letters: 'STRUCT(topic VARCHAR, state VARCHAR, payload VARCHAR, ranges STRUCT("first" BIGINT, "last" BIGINT)[])[]'};

-- A row for each line of the log. A line that is in two files counts once.
CREATE VIEW log AS
SELECT DISTINCT ON (stream.id, stream.seq)
       coalesce(time.request, time.event) AS time, type, id, stream.id AS stream, stream.seq AS seq, request,
       proxy.instance AS proxy, actor.principal AS principal, actor.claimed.client_id AS client, actor.member_id AS member,
       target."group" AS share_group, coalesce(target.topic, target.topic_id) AS topic, target.partition AS partition,
       ack, lease, verdict.state AS state, coalesce(verdict.error_name, verdict.reason) AS why, anomalies, policy, dead_letters, control
FROM (FROM read_json('audit.jsonl*', format = 'newline_delimited', ignore_errors = true, columns = event_fields())
      UNION ALL BY NAME -- an envelope has the event as text
      SELECT unnest(from_json(message, to_json(event_fields())))
      FROM read_json('audit.jsonl*', format = 'newline_delimited', ignore_errors = true, columns = {message: 'VARCHAR', ackproxy: 'JSON'})
      WHERE ackproxy IS NOT NULL AND json_valid(message));

-- A row for each range of offsets. "what" is the event: acquire, accept, release, reject, renew, gap, lease_lapsed or presumed_archived.
CREATE VIEW steps AS
SELECT time, proxy, principal, client, member, share_group, topic, partition, a.type AS what,
       a."first", a."last", a."last"::HUGEINT - a."first" + 1 AS records,
       state, why, NULL AS deliveries, NULL AS acquired, NULL AS held_ms, NULL AS lock_ms
FROM log, unnest(ack.asked) AS t(a) WHERE log.type = 'share.ack' AND a.type IS NOT NULL AND a.superseded IS NULL
UNION ALL
SELECT time, proxy, principal, client, member, share_group, topic, partition, log.type[7:],
       l."first", l."last", l."last" - l."first" + 1,
       NULL, lease.reason, l."count", l.acquired, l.held_ms, l.lock_ms
FROM log, unnest(lease.ranges) AS t(l);

-- Transaction markers are no records, although brokers deliver them like records.
CREATE VIEW markers AS SELECT DISTINCT topic, partition, unnest(lease.markers) AS o FROM log;
