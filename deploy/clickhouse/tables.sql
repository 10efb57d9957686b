-- Copies the audit topic into ClickHouse. Set the brokers and the topic in audit_topic, and the TTL of audit.
-- TLS and login belong in the section kafka of the server's configuration.
CREATE DATABASE IF NOT EXISTS ackproxy;

-- One row for each line. Query it with FINAL: proxies and the Kafka engine can both repeat lines. The hash is in the
-- key so that a forged line cannot replace a real one.
CREATE TABLE IF NOT EXISTS ackproxy.audit (
    line        String CODEC(ZSTD),
    time        DateTime64(6, 'UTC'),
    type        LowCardinality(String) DEFAULT JSONExtractString(line, 'type'),
    stream      LowCardinality(String) DEFAULT JSONExtractString(line, 'stream', 'id'),
    seq         UInt64 DEFAULT JSONExtractUInt(line, 'stream', 'seq'),
    proxy       LowCardinality(String) DEFAULT JSONExtractString(line, 'proxy', 'instance'),
    principal   LowCardinality(String) DEFAULT JSONExtractString(line, 'actor', 'principal'),
    client_id   String DEFAULT JSONExtractString(line, 'actor', 'claimed', 'client_id'),
    share_group LowCardinality(String) DEFAULT JSONExtractString(line, 'target', 'group'),
    topic       LowCardinality(String) DEFAULT JSONExtractString(line, 'target', 'topic'),
    topic_id    LowCardinality(String) DEFAULT JSONExtractString(line, 'target', 'topic_id'),
    partition   Int32 DEFAULT JSONExtractInt(line, 'target', 'partition'),
    verdict     LowCardinality(String) DEFAULT JSONExtractString(line, 'verdict', 'state'),
    error       LowCardinality(String) DEFAULT JSONExtractString(line, 'verdict', 'error_name'),
    asked       Array(Tuple(first Int64, last Int64, type String, superseded Bool))
        DEFAULT JSONExtract(line, 'ack', 'asked', 'Array(Tuple(first Int64, last Int64, type String, superseded Bool))'),
    hash        UInt64 DEFAULT sipHash64(line)
) ENGINE = ReplacingMergeTree
PARTITION BY toYYYYMM(time)
ORDER BY (share_group, topic, partition, time, stream, seq, hash)
TTL toDateTime(time) + INTERVAL 400 DAY;

-- The index for finding a record. It has the blocks of 1,024 offsets that a line names. A client can claim any range, so
-- a line with a very wide range has the block -1 instead, which every search reads.
ALTER TABLE ackproxy.audit
    ADD COLUMN IF NOT EXISTS offsets Array(Tuple(first Int64, last Int64)) MATERIALIZED arrayConcat(
        arrayMap(r -> (r.first, r.last), asked),
        JSONExtract(line, 'lease', 'ranges', 'Array(Tuple(first Int64, last Int64))'),
        if(type = 'share.dead_letter', arrayFlatten(arrayMap(d -> d.ranges,
            JSONExtract(line, 'dead_letters', 'Array(Tuple(ranges Array(Tuple(first Int64, last Int64))))'))), [])),
    ADD COLUMN IF NOT EXISTS offset_blocks Array(UInt64) MATERIALIZED arrayMap(block -> cityHash64(partition, toInt64(block)),
        arrayDistinct(arrayFlatten(arrayMap(r -> if(r.first >= 0 AND r.last >= r.first AND r.last - r.first < 100000,
            range(intDiv(r.first, 1024), intDiv(r.last, 1024) + 1), [-1]), offsets)))),
    ADD INDEX IF NOT EXISTS by_offset offset_blocks TYPE bloom_filter(0.0001) GRANULARITY 1;

-- Records that are no audit lines, or have a newer version.
CREATE TABLE IF NOT EXISTS ackproxy.skipped (partition UInt64, offset UInt64, line String)
ENGINE = ReplacingMergeTree ORDER BY (partition, offset);

-- One row for each range that a client has acknowledged. ack is what it asked for, before any policy.
CREATE VIEW IF NOT EXISTS ackproxy.acks AS
SELECT time, proxy, principal, client_id, share_group, topic, topic_id, partition, verdict, error,
    r.type AS ack, r.first AS first, r.last AS last, r.last - r.first + 1 AS records
FROM ackproxy.audit FINAL ARRAY JOIN asked AS r
WHERE type = 'share.ack' AND r.type != '' AND NOT r.superseded;

-- Different lines with the same stream and number.
CREATE VIEW IF NOT EXISTS ackproxy.conflicts AS
SELECT stream, seq FROM ackproxy.audit GROUP BY stream, seq HAVING min(hash) != max(hash);

-- Both views below read from here, so that neither misses what arrives before the other exists.
CREATE TABLE IF NOT EXISTS ackproxy.incoming (
    partition UInt64,
    offset    UInt64,
    line      String,
    time      DateTime64(6, 'UTC') DEFAULT parseDateTime64BestEffortOrZero(
        JSONExtractString(line, 'time', if(JSONHas(line, 'time', 'event'), 'event', 'request')), 6, 'UTC'),
    valid     Bool DEFAULT JSONExtractInt(line, 'v') = 1 AND JSONHas(line, 'stream', 'seq') AND toYear(time) > 1970
) ENGINE = Null;

CREATE MATERIALIZED VIEW IF NOT EXISTS ackproxy.to_audit TO ackproxy.audit AS
SELECT line, time FROM ackproxy.incoming WHERE valid;

CREATE MATERIALIZED VIEW IF NOT EXISTS ackproxy.to_skipped TO ackproxy.skipped AS
SELECT partition, offset, line FROM ackproxy.incoming WHERE NOT valid;

-- RawBLOB cannot fail to parse, so no record stops the consumer.
CREATE TABLE IF NOT EXISTS ackproxy.audit_topic (line String) ENGINE = Kafka
SETTINGS kafka_broker_list = 'localhost:9092', kafka_topic_list = 'ackproxy.audit', kafka_group_name = 'ackproxy-clickhouse',
    kafka_format = 'RawBLOB', kafka_flush_interval_ms = 2000;

CREATE MATERIALIZED VIEW IF NOT EXISTS ackproxy.to_incoming TO ackproxy.incoming AS
SELECT _partition AS partition, _offset AS offset, line FROM ackproxy.audit_topic;
