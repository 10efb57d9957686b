-- Views for logs beyond one machine. Run tables.sql first.

-- The events about one record, in every group. It needs no time range, because it uses the index by_offset.
CREATE OR REPLACE VIEW ackproxy.record AS
WITH
    {offset:Int64} AS wanted,
    'Array(Tuple(first Int64, last Int64, type String, superseded Bool))' AS ack_ranges,
    if(JSONExtractString(line, 'ack', 'forwarded') = 'same', asked, JSONExtract(line, 'ack', 'forwarded', ack_ranges)) AS forwarded,
    JSONExtract(line, if(type = 'share.ack', 'ack', 'lease'), if(type = 'share.ack', 'delivery', 'ranges'),
        'Array(Tuple(first Int64, last Int64, count Int32))') AS deliveries,
    JSONExtract(line, 'dead_letters', 'Array(Tuple(topic String, ranges Array(Tuple(first Int64, last Int64))))') AS dead_letters
SELECT
    time, share_group, type, proxy, client_id,
    arrayFirst(r -> wanted BETWEEN r.first AND r.last, deliveries).count AS delivery_count,
    arrayFirst(r -> wanted BETWEEN r.first AND r.last AND NOT r.superseded, asked).type AS ack_asked,
    arrayFirst(r -> wanted BETWEEN r.first AND r.last AND NOT r.superseded, forwarded).type AS ack_sent,
    verdict, error,
    JSONExtractString(line, 'lease', 'reason') AS reason,
    arrayFirst(d -> arrayExists(r -> wanted BETWEEN r.first AND r.last, d.ranges), dead_letters).topic AS dead_letter_topic,
    has(JSONExtract(line, 'lease', 'markers', 'Array(Int64)'), wanted) AS is_marker,
    topic_id, line
FROM (
    SELECT * FROM ackproxy.audit
    -- An event can lack the topic's name. It counts if another event of the record has the name and the same id.
    PREWHERE topic IN ({topic:String}, '') AND partition = {partition:Int32}
        AND hasAny(offset_blocks, [cityHash64({partition:Int32}, intDiv({offset:Int64}, 1024)), cityHash64({partition:Int32}, toInt64(-1))])
        AND arrayExists(r -> {offset:Int64} BETWEEN r.first AND r.last, offsets)
    QUALIFY max(topic != '') OVER (PARTITION BY topic_id)
        -- Any client can acknowledge any offset. That counts if the broker has agreed, or the member has had the record.
        AND max(verdict = 'accepted' OR NOT has(JSONExtract(line, 'anomalies', 'Array(String)'), 'ack_not_held'))
            OVER (PARTITION BY topic_id, share_group, JSONExtractString(line, 'actor', 'member_id'))
    LIMIT 1 BY stream, seq, hash
)
ORDER BY time, stream, seq;

-- The lines of a time range, as input for "ackproxy report" and "ackproxy explain". Proxies do not number their lines in the
-- order of time, and a hole would look like a loss. So each proxy's lines run from its first to its last in the range.
CREATE OR REPLACE VIEW ackproxy.lines AS
WITH (
    SELECT mapFromArrays(groupArray(toString(stream)), groupArray((first, last, ended)))
    FROM (
        SELECT stream, min(seq) AS first, max(seq) AS last, max(time) AS ended FROM ackproxy.audit
        WHERE time >= {since:DateTime64(6)} AND time < {until:DateTime64(6)}
        GROUP BY stream
    )
) AS stretches
SELECT line FROM ackproxy.audit
PREWHERE time BETWEEN {since:DateTime64(6)} - INTERVAL 1 DAY AND {until:DateTime64(6)} + INTERVAL 1 DAY
    AND seq BETWEEN stretches[toString(stream)].1 AND stretches[toString(stream)].2
-- A killed run comes before the run that has recovered its events, as in a file.
ORDER BY stretches[toString(stream)].3, stream, seq
LIMIT 1 BY stream, seq, hash;

-- The other views are the tables of "ackproxy report". Each takes a time range:
--   SELECT * FROM ackproxy.pods(since = now() - INTERVAL 1 DAY, until = now())
-- A delivery belongs to the range in which it began. Lines up to an hour after the range say how it ended.
-- Only deliveries and acknowledgements of delivered records count, so a client without rights adds nothing.

-- One row for each record that a line names. Times are in microseconds. The other views read this one.
CREATE OR REPLACE VIEW ackproxy.record_events AS
WITH
    'Array(Tuple(first Int64, last Int64, type String, superseded Bool))' AS ack_ranges,
    JSONExtract(line, if(type = 'share.ack', 'ack', 'lease'), if(type = 'share.ack', 'delivery', 'ranges'),
        'Array(Tuple(first Int64, last Int64, count Int32, acquired String, held_ms Float64, lock_ms Float64))') AS named,
    if(JSONExtractString(line, 'ack', 'forwarded') = 'same', asked, JSONExtract(line, 'ack', 'forwarded', ack_ranges)) AS forwarded,
    -- A line names four deliveries at most, and none that ended more than a minute ago. No member holds 10,000 offsets.
    if(JSONExtractInt(line, 'ack', 'delivery_omitted') > 0 OR error = 'INVALID_RECORD_STATE' OR (verdict = 'accepted' AND empty(named)),
        arrayFilter(r -> r.first >= 0 AND r.last BETWEEN r.first AND r.first + 10000, asked), []) AS unnamed,
    arrayFirst(r -> offset BETWEEN r.first AND r.last, named) AS delivery,
    JSONExtractString(line, 'lease', 'reason') AS reason
SELECT
    share_group, topic, topic_id, partition, offset, proxy, client_id, type, verdict,
    coalesce(nullIf(JSONExtractString(line, 'recovered_from'), ''), stream) AS origin,
    JSONExtractString(line, 'actor', 'member_id') AS member_id,
    principal,
    toUnixTimestamp64Micro(time) AS at,
    delivery.count AS delivery_count,
    if(type = 'share.acquire', at, toUnixTimestamp64Micro(parseDateTime64BestEffortOrZero(delivery.acquired, 6, 'UTC'))) AS named_acquired,
    toInt64(1000 * if(type = 'share.acquire', JSONExtractFloat(line, 'lease', 'lock_timeout_ms'), delivery.lock_ms)) AS lock,
    arrayFirst(r -> offset BETWEEN r.first AND r.last AND r.type != '' AND NOT r.superseded, asked).type AS ack_asked,
    arrayFirst(r -> offset BETWEEN r.first AND r.last AND r.type != '' AND NOT r.superseded, forwarded).type AS ack_sent,
    -- When the broker received the acknowledgement: policies can hold it back.
    at + toInt64(1000 * arraySum(p -> p.forward_ms, JSONExtract(line, 'policy', 'Array(Tuple(forward_ms Float64))'))) AS sent_at,
    JSONExtractString(line, 'request', 'carrier') = 'txn_share_acknowledge' AS in_transaction,
    -- The broker returns these errors before it stores anything.
    verdict = 'unknown' OR (verdict = 'accepted' AND in_transaction) OR (verdict = 'refused'
        AND JSONExtractInt(line, 'verdict', 'error_code') NOT IN (3, 29, 30, 35, 42, 100, 121, 122, 123)) AS in_doubt,
    has(JSONExtract(line, 'lease', 'markers', 'Array(Int64)'), offset) OR (ack_asked = 'gap' AND verdict = 'accepted'
        AND NOT has(JSONExtract(line, 'anomalies', 'Array(String)'), 'gap_over_delivered')) AS is_marker,
    reason NOT IN ('', 'released') AS is_lapse,
    -- A proxy waits two seconds before it writes lock_timeout, so another reason can come first.
    is_lapse AND (reason = 'lock_timeout' OR (reason != 'leader_changed' AND delivery.lock_ms > 0
        AND delivery.held_ms >= delivery.lock_ms - if(reason = 'redelivered', 500, 0))) AS lapse_expired
FROM ackproxy.audit FINAL
ARRAY JOIN arrayDistinct(arrayConcat(
    arrayFlatten(arrayMap(r -> range(r.first, r.last + 1), arrayFilter(r -> r.first >= 0 AND r.last BETWEEN r.first AND r.first + 1000000, named))),
    arrayFlatten(arrayMap(r -> range(r.first, r.last + 1), unnamed)))) AS offset
WHERE type IN ('share.acquire', 'share.ack', 'share.lease_lapsed', 'share.presumed_archived')
    AND time >= {since:DateTime64(6)} AND time < {until:DateTime64(6)} + INTERVAL 1 HOUR
    AND (type != 'share.ack' OR ack_asked != '');

-- One row for each delivery of a record, by its own lines. Transaction markers are left out.
CREATE OR REPLACE VIEW ackproxy.delivery_lines AS
WITH
    ('accept', 'release', 'reject') AS final_types,
    if(max(lock) > 0, acquired + max(lock), NULL) AS lock_end,
    minIfOrNull(at, is_lapse) AS lapsed_at,
    minIfOrNull(at, ack_asked IN final_types) AS acked_at,
    minIfOrNull(sent_at, ack_sent IN final_types AND verdict = 'accepted' AND NOT in_transaction) AS confirmed_at,
    -- A broker also reports no error for a record that is settled already. Its timer may be 250 ms late.
    coalesce(confirmed_at <= least(coalesce(lock_end + 250000, confirmed_at), coalesce(lapsed_at, confirmed_at)), false) AS in_time,
    coalesce(minIfOrNull(sent_at, ack_sent IN ('accept', 'reject') AND in_doubt) <= lock_end, false) AS maybe_settled,
    coalesce(minIfOrNull(sent_at, type = 'share.ack' AND sent_at > acquired + known_lock + if(verdict = 'accepted', 250000, 0)
        AND known_lock > 0) <= coalesce(lapsed_at, max(sent_at)), false) AS acked_after_lock
SELECT
    share_group, max(topic) AS topic_name, topic_id, partition, offset, proxy, client_id, member_id, principal,
    fromUnixTimestamp64Micro(acquired, 'UTC') AS time,
    max(delivery_count) AS count,
    if(in_time, argMinIf(ack_sent, sent_at, ack_sent IN final_types AND verdict = 'accepted' AND NOT in_transaction), '') AS applied,
    countIf(verdict = 'refused') > 0 AND (NOT in_time OR minIf(sent_at, verdict = 'refused') < confirmed_at) AS refused,
    NOT in_time AND NOT maybe_settled AND (max(lapse_expired) OR acked_after_lock) AS expired,
    coalesce(expired AND acked_at >= least(lock_end, coalesce(lapsed_at, lock_end)), false) AS acked_late,
    (coalesce(acked_at, if(expired, least(lock_end, coalesce(lapsed_at, lock_end)), NULL)) - acquired) / 1000 AS own_hold_ms,
    acked_at AS first_ack,
    coalesce(maxIfOrNull(at, ack_asked IN final_types AND named_acquired = 0) > acked_at, false) AS acked_twice
FROM (
    -- A line that does not name its delivery is about the member's latest one.
    SELECT *,
        if(named_acquired > 0, named_acquired, max(named_acquired) OVER earlier) AS acquired,
        if(named_acquired > 0, lock, argMax(lock, (named_acquired, at)) OVER earlier) AS known_lock
    FROM ackproxy.record_events(since = {since:DateTime64(6)}, until = {until:DateTime64(6)})
    WINDOW earlier AS (PARTITION BY origin, member_id, client_id, principal, share_group, topic_id, partition, offset ORDER BY at)
)
WHERE acquired > 0
    AND acquired >= toUnixTimestamp64Micro({since:DateTime64(6)}) AND acquired < toUnixTimestamp64Micro({until:DateTime64(6)})
GROUP BY share_group, topic_id, partition, offset, origin, proxy, client_id, member_id, principal, acquired
HAVING NOT max(is_marker);

-- One row for each delivery of a record.
--   applied  accept, release or reject, if the broker applied that while the member held the record
--   hold_ms  until the first Accept, Release or Reject, whatever the broker answered. If the lock expired and none
--            followed, it is the length of the lock. Otherwise it is NULL.
-- A slow member can get its expired records again. If it then acknowledges them twice, the first time was late.
CREATE OR REPLACE VIEW ackproxy.deliveries AS
SELECT
    share_group, topic_name, topic_id, partition, offset, proxy, client_id, member_id, principal, time, count, applied, refused, expired,
    acked_late OR overlapped AS late,
    if(overlapped, (next_ack - toUnixTimestamp64Micro(time)) / 1000, own_hold_ms) AS hold_ms
FROM (
    SELECT *,
        leadInFrame(first_ack) OVER later AS next_ack,
        expired AND first_ack IS NULL AND leadInFrame(acked_twice) OVER later AS overlapped
    FROM ackproxy.delivery_lines(since = {since:DateTime64(6)}, until = {until:DateTime64(6)})
    WINDOW later AS (PARTITION BY proxy, member_id, principal, share_group, topic_id, partition, offset ORDER BY time
        ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING)
);

-- What each client id did behind each proxy, in records. With sidecars, a row is a pod.
CREATE OR REPLACE VIEW ackproxy.pods AS
SELECT
    share_group, proxy, client_id,
    count() AS delivered,
    countIf(d.count > 1) AS redelivered,
    countIf(applied = 'accept') AS accepted,
    countIf(applied = 'release') AS released,
    countIf(applied = 'reject') AS rejected,
    countIf(d.refused) AS refused,
    countIf(d.expired) AS expired,
    countIf(d.late) AS late
FROM ackproxy.deliveries(since = {since:DateTime64(6)}, until = {until:DateTime64(6)}) AS d
GROUP BY share_group, proxy, client_id
ORDER BY share_group, proxy, client_id;

-- How long the records of each topic were held, including the late and the expired ones.
CREATE OR REPLACE VIEW ackproxy.hold_times AS
SELECT
    share_group,
    coalesce(nullIf(max(topic_name), ''), topic_id) AS topic,
    count() AS records,
    quantileExactWeighted(0.5)(hold_ms, 1) AS p50_ms,
    quantileExactWeighted(0.9)(hold_ms, 1) AS p90_ms,
    quantileExactWeighted(0.99)(hold_ms, 1) AS p99_ms,
    max(hold_ms) AS max_ms
FROM ackproxy.deliveries(since = {since:DateTime64(6)}, until = {until:DateTime64(6)})
WHERE hold_ms IS NOT NULL
GROUP BY share_group, topic_id
ORDER BY share_group, topic;
