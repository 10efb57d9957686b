import datetime

from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Carrier(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CARRIER_UNSPECIFIED: _ClassVar[Carrier]
    CARRIER_SHARE_FETCH: _ClassVar[Carrier]
    CARRIER_SHARE_ACKNOWLEDGE: _ClassVar[Carrier]
    CARRIER_TXN_SHARE_ACKNOWLEDGE: _ClassVar[Carrier]

class Decoding(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DECODING_UNSPECIFIED: _ClassVar[Decoding]
    DECODING_EXACT: _ClassVar[Decoding]
    DECODING_TOLERATED: _ClassVar[Decoding]
    DECODING_ANOMALOUS: _ClassVar[Decoding]
    DECODING_OPAQUE: _ClassVar[Decoding]

class AcknowledgeType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACKNOWLEDGE_TYPE_GAP_UNSPECIFIED: _ClassVar[AcknowledgeType]
    ACKNOWLEDGE_TYPE_ACCEPT: _ClassVar[AcknowledgeType]
    ACKNOWLEDGE_TYPE_RELEASE: _ClassVar[AcknowledgeType]
    ACKNOWLEDGE_TYPE_REJECT: _ClassVar[AcknowledgeType]
    ACKNOWLEDGE_TYPE_RENEW: _ClassVar[AcknowledgeType]

class Cause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CAUSE_UNSPECIFIED: _ClassVar[Cause]
    CAUSE_NO_DEAD_LETTER: _ClassVar[Cause]
    CAUSE_NOT_HELD: _ClassVar[Cause]
    CAUSE_BREAKER_OPEN: _ClassVar[Cause]

class Close(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CLOSE_UNSPECIFIED: _ClassVar[Close]
    CLOSE_BEFORE: _ClassVar[Close]
    CLOSE_AFTER: _ClassVar[Close]
    CLOSE_REPLIED: _ClassVar[Close]
    CLOSE_TRUNCATED: _ClassVar[Close]

class LimitSource(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LIMIT_SOURCE_UNSPECIFIED: _ClassVar[LimitSource]
    LIMIT_SOURCE_BROKER: _ClassVar[LimitSource]
    LIMIT_SOURCE_CONFIGURED: _ClassVar[LimitSource]
    LIMIT_SOURCE_ASSUMED: _ClassVar[LimitSource]

class LapseReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LAPSE_REASON_UNSPECIFIED: _ClassVar[LapseReason]
    LAPSE_REASON_LOCK_EXPIRED: _ClassVar[LapseReason]
    LAPSE_REASON_SESSION_CLOSED: _ClassVar[LapseReason]
    LAPSE_REASON_CONNECTION_CLOSED: _ClassVar[LapseReason]
    LAPSE_REASON_PROXY_STOPPED: _ClassVar[LapseReason]
    LAPSE_REASON_REDELIVERED: _ClassVar[LapseReason]
    LAPSE_REASON_BROKER_CLOSED: _ClassVar[LapseReason]
    LAPSE_REASON_LEADER_CHANGED: _ClassVar[LapseReason]

class OutcomeKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OUTCOME_KIND_UNSPECIFIED: _ClassVar[OutcomeKind]
    OUTCOME_KIND_ACKNOWLEDGEMENT: _ClassVar[OutcomeKind]
    OUTCOME_KIND_UNDECODABLE: _ClassVar[OutcomeKind]
    OUTCOME_KIND_ADMIN_REQUEST: _ClassVar[OutcomeKind]
    OUTCOME_KIND_COVERAGE_GAP: _ClassVar[OutcomeKind]
    OUTCOME_KIND_DELIVERY: _ClassVar[OutcomeKind]
    OUTCOME_KIND_LAPSE: _ClassVar[OutcomeKind]

class ReplyState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REPLY_STATE_UNSPECIFIED: _ClassVar[ReplyState]
    REPLY_STATE_ANSWERED: _ClassVar[ReplyState]
    REPLY_STATE_LOST: _ClassVar[ReplyState]
    REPLY_STATE_UNREADABLE: _ClassVar[ReplyState]

class FailureMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FAILURE_MODE_FORWARD_UNSPECIFIED: _ClassVar[FailureMode]
    FAILURE_MODE_RESPOND: _ClassVar[FailureMode]
    FAILURE_MODE_CLOSE: _ClassVar[FailureMode]
CARRIER_UNSPECIFIED: Carrier
CARRIER_SHARE_FETCH: Carrier
CARRIER_SHARE_ACKNOWLEDGE: Carrier
CARRIER_TXN_SHARE_ACKNOWLEDGE: Carrier
DECODING_UNSPECIFIED: Decoding
DECODING_EXACT: Decoding
DECODING_TOLERATED: Decoding
DECODING_ANOMALOUS: Decoding
DECODING_OPAQUE: Decoding
ACKNOWLEDGE_TYPE_GAP_UNSPECIFIED: AcknowledgeType
ACKNOWLEDGE_TYPE_ACCEPT: AcknowledgeType
ACKNOWLEDGE_TYPE_RELEASE: AcknowledgeType
ACKNOWLEDGE_TYPE_REJECT: AcknowledgeType
ACKNOWLEDGE_TYPE_RENEW: AcknowledgeType
CAUSE_UNSPECIFIED: Cause
CAUSE_NO_DEAD_LETTER: Cause
CAUSE_NOT_HELD: Cause
CAUSE_BREAKER_OPEN: Cause
CLOSE_UNSPECIFIED: Close
CLOSE_BEFORE: Close
CLOSE_AFTER: Close
CLOSE_REPLIED: Close
CLOSE_TRUNCATED: Close
LIMIT_SOURCE_UNSPECIFIED: LimitSource
LIMIT_SOURCE_BROKER: LimitSource
LIMIT_SOURCE_CONFIGURED: LimitSource
LIMIT_SOURCE_ASSUMED: LimitSource
LAPSE_REASON_UNSPECIFIED: LapseReason
LAPSE_REASON_LOCK_EXPIRED: LapseReason
LAPSE_REASON_SESSION_CLOSED: LapseReason
LAPSE_REASON_CONNECTION_CLOSED: LapseReason
LAPSE_REASON_PROXY_STOPPED: LapseReason
LAPSE_REASON_REDELIVERED: LapseReason
LAPSE_REASON_BROKER_CLOSED: LapseReason
LAPSE_REASON_LEADER_CHANGED: LapseReason
OUTCOME_KIND_UNSPECIFIED: OutcomeKind
OUTCOME_KIND_ACKNOWLEDGEMENT: OutcomeKind
OUTCOME_KIND_UNDECODABLE: OutcomeKind
OUTCOME_KIND_ADMIN_REQUEST: OutcomeKind
OUTCOME_KIND_COVERAGE_GAP: OutcomeKind
OUTCOME_KIND_DELIVERY: OutcomeKind
OUTCOME_KIND_LAPSE: OutcomeKind
REPLY_STATE_UNSPECIFIED: ReplyState
REPLY_STATE_ANSWERED: ReplyState
REPLY_STATE_LOST: ReplyState
REPLY_STATE_UNREADABLE: ReplyState
FAILURE_MODE_FORWARD_UNSPECIFIED: FailureMode
FAILURE_MODE_RESPOND: FailureMode
FAILURE_MODE_CLOSE: FailureMode

class ConfigureRequest(_message.Message):
    __slots__ = ("name", "config", "host_version", "offers_deliveries")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CONFIG_FIELD_NUMBER: _ClassVar[int]
    HOST_VERSION_FIELD_NUMBER: _ClassVar[int]
    OFFERS_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    name: str
    config: bytes
    host_version: str
    offers_deliveries: bool
    def __init__(self, name: _Optional[str] = ..., config: _Optional[bytes] = ..., host_version: _Optional[str] = ..., offers_deliveries: _Optional[bool] = ...) -> None: ...

class ConfigureResponse(_message.Message):
    __slots__ = ("name", "decides", "observes", "budget", "needs_frame", "max_message_bytes", "needs_records", "maps_endpoints", "observes_deliveries", "observes_lapses", "decides_types", "writes_dead_letters")
    NAME_FIELD_NUMBER: _ClassVar[int]
    DECIDES_FIELD_NUMBER: _ClassVar[int]
    OBSERVES_FIELD_NUMBER: _ClassVar[int]
    BUDGET_FIELD_NUMBER: _ClassVar[int]
    NEEDS_FRAME_FIELD_NUMBER: _ClassVar[int]
    MAX_MESSAGE_BYTES_FIELD_NUMBER: _ClassVar[int]
    NEEDS_RECORDS_FIELD_NUMBER: _ClassVar[int]
    MAPS_ENDPOINTS_FIELD_NUMBER: _ClassVar[int]
    OBSERVES_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    OBSERVES_LAPSES_FIELD_NUMBER: _ClassVar[int]
    DECIDES_TYPES_FIELD_NUMBER: _ClassVar[int]
    WRITES_DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    name: str
    decides: bool
    observes: bool
    budget: _duration_pb2.Duration
    needs_frame: bool
    max_message_bytes: int
    needs_records: bool
    maps_endpoints: bool
    observes_deliveries: bool
    observes_lapses: bool
    decides_types: _containers.RepeatedScalarFieldContainer[AcknowledgeType]
    writes_dead_letters: bool
    def __init__(self, name: _Optional[str] = ..., decides: _Optional[bool] = ..., observes: _Optional[bool] = ..., budget: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., needs_frame: _Optional[bool] = ..., max_message_bytes: _Optional[int] = ..., needs_records: _Optional[bool] = ..., maps_endpoints: _Optional[bool] = ..., observes_deliveries: _Optional[bool] = ..., observes_lapses: _Optional[bool] = ..., decides_types: _Optional[_Iterable[_Union[AcknowledgeType, str]]] = ..., writes_dead_letters: _Optional[bool] = ...) -> None: ...

class DecideRequest(_message.Message):
    __slots__ = ("id", "request", "time_left", "records")
    ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    TIME_LEFT_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    id: int
    request: Request
    time_left: _duration_pb2.Duration
    records: RecordsChunk
    def __init__(self, id: _Optional[int] = ..., request: _Optional[_Union[Request, _Mapping]] = ..., time_left: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., records: _Optional[_Union[RecordsChunk, _Mapping]] = ...) -> None: ...

class RecordsChunk(_message.Message):
    __slots__ = ("data", "last", "error")
    DATA_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    last: bool
    error: str
    def __init__(self, data: _Optional[bytes] = ..., last: _Optional[bool] = ..., error: _Optional[str] = ...) -> None: ...

class Records(_message.Message):
    __slots__ = ("records",)
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[Record]
    def __init__(self, records: _Optional[_Iterable[_Union[Record, _Mapping]]] = ...) -> None: ...

class Record(_message.Message):
    __slots__ = ("topic_id", "partition", "offset", "timestamp", "append_time", "key", "value", "headers", "transactional", "error")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_FIELD_NUMBER: _ClassVar[int]
    APPEND_TIME_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTIONAL_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    offset: int
    timestamp: int
    append_time: bool
    key: bytes
    value: bytes
    headers: _containers.RepeatedCompositeFieldContainer[RecordHeader]
    transactional: bool
    error: str
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., timestamp: _Optional[int] = ..., append_time: _Optional[bool] = ..., key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., headers: _Optional[_Iterable[_Union[RecordHeader, _Mapping]]] = ..., transactional: _Optional[bool] = ..., error: _Optional[str] = ...) -> None: ...

class RecordHeader(_message.Message):
    __slots__ = ("key", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    value: bytes
    def __init__(self, key: _Optional[bytes] = ..., value: _Optional[bytes] = ...) -> None: ...

class DecideResponse(_message.Message):
    __slots__ = ("id", "verdict", "error", "records")
    ID_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    id: int
    verdict: Verdict
    error: str
    records: RecordsWanted
    def __init__(self, id: _Optional[int] = ..., verdict: _Optional[_Union[Verdict, _Mapping]] = ..., error: _Optional[str] = ..., records: _Optional[_Union[RecordsWanted, _Mapping]] = ...) -> None: ...

class RecordsWanted(_message.Message):
    __slots__ = ("ranges", "enough_bytes")
    RANGES_FIELD_NUMBER: _ClassVar[int]
    ENOUGH_BYTES_FIELD_NUMBER: _ClassVar[int]
    ranges: _containers.RepeatedCompositeFieldContainer[OffsetRange]
    enough_bytes: int
    def __init__(self, ranges: _Optional[_Iterable[_Union[OffsetRange, _Mapping]]] = ..., enough_bytes: _Optional[int] = ...) -> None: ...

class OffsetRange(_message.Message):
    __slots__ = ("topic_id", "partition", "first", "last")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    first: int
    last: int
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., first: _Optional[int] = ..., last: _Optional[int] = ...) -> None: ...

class ObserveRequest(_message.Message):
    __slots__ = ("outcomes", "dropped")
    OUTCOMES_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELD_NUMBER: _ClassVar[int]
    outcomes: _containers.RepeatedCompositeFieldContainer[Outcome]
    dropped: int
    def __init__(self, outcomes: _Optional[_Iterable[_Union[Outcome, _Mapping]]] = ..., dropped: _Optional[int] = ...) -> None: ...

class ObserveResponse(_message.Message):
    __slots__ = ("taken", "failed")
    TAKEN_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    taken: int
    failed: int
    def __init__(self, taken: _Optional[int] = ..., failed: _Optional[int] = ...) -> None: ...

class Request(_message.Message):
    __slots__ = ("connection", "principal", "software", "api_key", "api_version", "correlation_id", "client_id", "carrier", "decoding", "problem", "group_id", "member_id", "session_epoch", "renew_ack", "partitions", "received", "frame", "delivery_limit", "held")
    CONNECTION_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    SOFTWARE_FIELD_NUMBER: _ClassVar[int]
    API_KEY_FIELD_NUMBER: _ClassVar[int]
    API_VERSION_FIELD_NUMBER: _ClassVar[int]
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    CARRIER_FIELD_NUMBER: _ClassVar[int]
    DECODING_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_EPOCH_FIELD_NUMBER: _ClassVar[int]
    RENEW_ACK_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_FIELD_NUMBER: _ClassVar[int]
    FRAME_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_LIMIT_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    connection: Connection
    principal: Principal
    software: str
    api_key: int
    api_version: int
    correlation_id: int
    client_id: str
    carrier: Carrier
    decoding: Decoding
    problem: Problem
    group_id: str
    member_id: str
    session_epoch: int
    renew_ack: bool
    partitions: _containers.RepeatedCompositeFieldContainer[Partition]
    received: _timestamp_pb2.Timestamp
    frame: bytes
    delivery_limit: DeliveryLimit
    held: _containers.RepeatedCompositeFieldContainer[Held]
    def __init__(self, connection: _Optional[_Union[Connection, _Mapping]] = ..., principal: _Optional[_Union[Principal, _Mapping]] = ..., software: _Optional[str] = ..., api_key: _Optional[int] = ..., api_version: _Optional[int] = ..., correlation_id: _Optional[int] = ..., client_id: _Optional[str] = ..., carrier: _Optional[_Union[Carrier, str]] = ..., decoding: _Optional[_Union[Decoding, str]] = ..., problem: _Optional[_Union[Problem, _Mapping]] = ..., group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., session_epoch: _Optional[int] = ..., renew_ack: _Optional[bool] = ..., partitions: _Optional[_Iterable[_Union[Partition, _Mapping]]] = ..., received: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., frame: _Optional[bytes] = ..., delivery_limit: _Optional[_Union[DeliveryLimit, _Mapping]] = ..., held: _Optional[_Iterable[_Union[Held, _Mapping]]] = ...) -> None: ...

class Held(_message.Message):
    __slots__ = ("topic_id", "partition", "acquired", "settled")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ACQUIRED_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    acquired: _containers.RepeatedCompositeFieldContainer[Acquisition]
    settled: _containers.RepeatedCompositeFieldContainer[Piece]
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., acquired: _Optional[_Iterable[_Union[Acquisition, _Mapping]]] = ..., settled: _Optional[_Iterable[_Union[Piece, _Mapping]]] = ...) -> None: ...

class Connection(_message.Message):
    __slots__ = ("id", "listener", "broker_id", "client", "upstream", "opened", "load_balancer", "certificate")
    ID_FIELD_NUMBER: _ClassVar[int]
    LISTENER_FIELD_NUMBER: _ClassVar[int]
    BROKER_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_FIELD_NUMBER: _ClassVar[int]
    UPSTREAM_FIELD_NUMBER: _ClassVar[int]
    OPENED_FIELD_NUMBER: _ClassVar[int]
    LOAD_BALANCER_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    id: str
    listener: str
    broker_id: int
    client: str
    upstream: str
    opened: _timestamp_pb2.Timestamp
    load_balancer: str
    certificate: str
    def __init__(self, id: _Optional[str] = ..., listener: _Optional[str] = ..., broker_id: _Optional[int] = ..., client: _Optional[str] = ..., upstream: _Optional[str] = ..., opened: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., load_balancer: _Optional[str] = ..., certificate: _Optional[str] = ...) -> None: ...

class Principal(_message.Message):
    __slots__ = ("name", "source", "verified_by", "claim")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    VERIFIED_BY_FIELD_NUMBER: _ClassVar[int]
    CLAIM_FIELD_NUMBER: _ClassVar[int]
    name: str
    source: str
    verified_by: str
    claim: str
    def __init__(self, name: _Optional[str] = ..., source: _Optional[str] = ..., verified_by: _Optional[str] = ..., claim: _Optional[str] = ...) -> None: ...

class Problem(_message.Message):
    __slots__ = ("reason", "at", "field")
    REASON_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    reason: str
    at: int
    field: str
    def __init__(self, reason: _Optional[str] = ..., at: _Optional[int] = ..., field: _Optional[str] = ...) -> None: ...

class Partition(_message.Message):
    __slots__ = ("topic_id", "topic", "index", "ranges", "malformed", "acquired", "changed")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    RANGES_FIELD_NUMBER: _ClassVar[int]
    MALFORMED_FIELD_NUMBER: _ClassVar[int]
    ACQUIRED_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    topic: str
    index: int
    ranges: _containers.RepeatedCompositeFieldContainer[Range]
    malformed: bool
    acquired: _containers.RepeatedCompositeFieldContainer[Acquisition]
    changed: _containers.RepeatedCompositeFieldContainer[Piece]
    def __init__(self, topic_id: _Optional[bytes] = ..., topic: _Optional[str] = ..., index: _Optional[int] = ..., ranges: _Optional[_Iterable[_Union[Range, _Mapping]]] = ..., malformed: _Optional[bool] = ..., acquired: _Optional[_Iterable[_Union[Acquisition, _Mapping]]] = ..., changed: _Optional[_Iterable[_Union[Piece, _Mapping]]] = ...) -> None: ...

class Acquisition(_message.Message):
    __slots__ = ("first", "last", "delivery_count", "acquired", "lock_left", "forwarded", "lock", "dense")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_COUNT_FIELD_NUMBER: _ClassVar[int]
    ACQUIRED_FIELD_NUMBER: _ClassVar[int]
    LOCK_LEFT_FIELD_NUMBER: _ClassVar[int]
    FORWARDED_FIELD_NUMBER: _ClassVar[int]
    LOCK_FIELD_NUMBER: _ClassVar[int]
    DENSE_FIELD_NUMBER: _ClassVar[int]
    first: int
    last: int
    delivery_count: int
    acquired: _timestamp_pb2.Timestamp
    lock_left: _duration_pb2.Duration
    forwarded: AcknowledgeType
    lock: _duration_pb2.Duration
    dense: bool
    def __init__(self, first: _Optional[int] = ..., last: _Optional[int] = ..., delivery_count: _Optional[int] = ..., acquired: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., lock_left: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., forwarded: _Optional[_Union[AcknowledgeType, str]] = ..., lock: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., dense: _Optional[bool] = ...) -> None: ...

class Range(_message.Message):
    __slots__ = ("first", "last", "type")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    first: int
    last: int
    type: AcknowledgeType
    def __init__(self, first: _Optional[int] = ..., last: _Optional[int] = ..., type: _Optional[_Union[AcknowledgeType, str]] = ...) -> None: ...

class Verdict(_message.Message):
    __slots__ = ("edits", "replies", "delay_forward", "delay_reply", "close", "close_after", "reason", "dead_letters", "dry_runs", "cause", "rules")
    EDITS_FIELD_NUMBER: _ClassVar[int]
    REPLIES_FIELD_NUMBER: _ClassVar[int]
    DELAY_FORWARD_FIELD_NUMBER: _ClassVar[int]
    DELAY_REPLY_FIELD_NUMBER: _ClassVar[int]
    CLOSE_FIELD_NUMBER: _ClassVar[int]
    CLOSE_AFTER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    DRY_RUNS_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    edits: _containers.RepeatedCompositeFieldContainer[Edit]
    replies: _containers.RepeatedCompositeFieldContainer[ReplyEdit]
    delay_forward: _duration_pb2.Duration
    delay_reply: _duration_pb2.Duration
    close: Close
    close_after: int
    reason: str
    dead_letters: _containers.RepeatedCompositeFieldContainer[DeadLetter]
    dry_runs: _containers.RepeatedCompositeFieldContainer[DryRun]
    cause: Cause
    rules: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, edits: _Optional[_Iterable[_Union[Edit, _Mapping]]] = ..., replies: _Optional[_Iterable[_Union[ReplyEdit, _Mapping]]] = ..., delay_forward: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., delay_reply: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., close: _Optional[_Union[Close, str]] = ..., close_after: _Optional[int] = ..., reason: _Optional[str] = ..., dead_letters: _Optional[_Iterable[_Union[DeadLetter, _Mapping]]] = ..., dry_runs: _Optional[_Iterable[_Union[DryRun, _Mapping]]] = ..., cause: _Optional[_Union[Cause, str]] = ..., rules: _Optional[_Iterable[str]] = ...) -> None: ...

class DryRun(_message.Message):
    __slots__ = ("topic_id", "partition", "first", "last", "would", "from_type", "to_type", "delay", "reason", "policy", "rule")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    WOULD_FIELD_NUMBER: _ClassVar[int]
    FROM_TYPE_FIELD_NUMBER: _ClassVar[int]
    TO_TYPE_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    RULE_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    first: int
    last: int
    would: str
    from_type: AcknowledgeType
    to_type: AcknowledgeType
    delay: _duration_pb2.Duration
    reason: str
    policy: str
    rule: str
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., first: _Optional[int] = ..., last: _Optional[int] = ..., would: _Optional[str] = ..., from_type: _Optional[_Union[AcknowledgeType, str]] = ..., to_type: _Optional[_Union[AcknowledgeType, str]] = ..., delay: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., reason: _Optional[str] = ..., policy: _Optional[str] = ..., rule: _Optional[str] = ...) -> None: ...

class DeadLetter(_message.Message):
    __slots__ = ("topic_id", "partition", "first", "last", "topic", "spooled", "payload", "payload_reason", "policy")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SPOOLED_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_REASON_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    first: int
    last: int
    topic: str
    spooled: bool
    payload: str
    payload_reason: str
    policy: str
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., first: _Optional[int] = ..., last: _Optional[int] = ..., topic: _Optional[str] = ..., spooled: _Optional[bool] = ..., payload: _Optional[str] = ..., payload_reason: _Optional[str] = ..., policy: _Optional[str] = ...) -> None: ...

class Edit(_message.Message):
    __slots__ = ("topic_id", "partition", "first", "last", "change", "withhold", "reason", "cause", "rule")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    WITHHOLD_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    RULE_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    first: int
    last: int
    change: AcknowledgeType
    withhold: Withhold
    reason: str
    cause: Cause
    rule: str
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., first: _Optional[int] = ..., last: _Optional[int] = ..., change: _Optional[_Union[AcknowledgeType, str]] = ..., withhold: _Optional[_Union[Withhold, _Mapping]] = ..., reason: _Optional[str] = ..., cause: _Optional[_Union[Cause, str]] = ..., rule: _Optional[str] = ...) -> None: ...

class Withhold(_message.Message):
    __slots__ = ("error_code",)
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    error_code: int
    def __init__(self, error_code: _Optional[int] = ...) -> None: ...

class ReplyEdit(_message.Message):
    __slots__ = ("top_level", "topic_id", "partition", "error_code", "message")
    TOP_LEVEL_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    top_level: bool
    topic_id: bytes
    partition: int
    error_code: int
    message: str
    def __init__(self, top_level: _Optional[bool] = ..., topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., error_code: _Optional[int] = ..., message: _Optional[str] = ...) -> None: ...

class Outcome(_message.Message):
    __slots__ = ("kind", "request", "reply", "decision", "note", "delivery", "lapse")
    KIND_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    REPLY_FIELD_NUMBER: _ClassVar[int]
    DECISION_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_FIELD_NUMBER: _ClassVar[int]
    LAPSE_FIELD_NUMBER: _ClassVar[int]
    kind: OutcomeKind
    request: Request
    reply: Reply
    decision: Decision
    note: str
    delivery: Delivery
    lapse: Lapse
    def __init__(self, kind: _Optional[_Union[OutcomeKind, str]] = ..., request: _Optional[_Union[Request, _Mapping]] = ..., reply: _Optional[_Union[Reply, _Mapping]] = ..., decision: _Optional[_Union[Decision, _Mapping]] = ..., note: _Optional[str] = ..., delivery: _Optional[_Union[Delivery, _Mapping]] = ..., lapse: _Optional[_Union[Lapse, _Mapping]] = ...) -> None: ...

class DeliveryLimit(_message.Message):
    __slots__ = ("count", "source")
    COUNT_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    count: int
    source: LimitSource
    def __init__(self, count: _Optional[int] = ..., source: _Optional[_Union[LimitSource, str]] = ...) -> None: ...

class Delivery(_message.Message):
    __slots__ = ("connection", "principal", "software", "client_id", "group_id", "member_id", "topic_id", "topic", "partition", "acquired", "markers", "throttle", "delivery_limit")
    CONNECTION_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    SOFTWARE_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ACQUIRED_FIELD_NUMBER: _ClassVar[int]
    MARKERS_FIELD_NUMBER: _ClassVar[int]
    THROTTLE_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_LIMIT_FIELD_NUMBER: _ClassVar[int]
    connection: Connection
    principal: Principal
    software: str
    client_id: str
    group_id: str
    member_id: str
    topic_id: bytes
    topic: str
    partition: int
    acquired: _containers.RepeatedCompositeFieldContainer[Acquisition]
    markers: _containers.RepeatedScalarFieldContainer[int]
    throttle: _duration_pb2.Duration
    delivery_limit: DeliveryLimit
    def __init__(self, connection: _Optional[_Union[Connection, _Mapping]] = ..., principal: _Optional[_Union[Principal, _Mapping]] = ..., software: _Optional[str] = ..., client_id: _Optional[str] = ..., group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., acquired: _Optional[_Iterable[_Union[Acquisition, _Mapping]]] = ..., markers: _Optional[_Iterable[int]] = ..., throttle: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., delivery_limit: _Optional[_Union[DeliveryLimit, _Mapping]] = ...) -> None: ...

class Lapse(_message.Message):
    __slots__ = ("delivery", "reason", "noticed", "new_leader_unseen", "broker_stalled")
    DELIVERY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    NOTICED_FIELD_NUMBER: _ClassVar[int]
    NEW_LEADER_UNSEEN_FIELD_NUMBER: _ClassVar[int]
    BROKER_STALLED_FIELD_NUMBER: _ClassVar[int]
    delivery: Delivery
    reason: LapseReason
    noticed: _timestamp_pb2.Timestamp
    new_leader_unseen: bool
    broker_stalled: bool
    def __init__(self, delivery: _Optional[_Union[Delivery, _Mapping]] = ..., reason: _Optional[_Union[LapseReason, str]] = ..., noticed: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., new_leader_unseen: _Optional[bool] = ..., broker_stalled: _Optional[bool] = ...) -> None: ...

class Reply(_message.Message):
    __slots__ = ("state", "after", "error_code", "error_message", "lock_timeout_ms", "partitions")
    STATE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    LOCK_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    state: ReplyState
    after: _duration_pb2.Duration
    error_code: int
    error_message: str
    lock_timeout_ms: int
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionResult]
    def __init__(self, state: _Optional[_Union[ReplyState, str]] = ..., after: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., error_code: _Optional[int] = ..., error_message: _Optional[str] = ..., lock_timeout_ms: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[PartitionResult, _Mapping]]] = ...) -> None: ...

class PartitionResult(_message.Message):
    __slots__ = ("topic_id", "partition", "error_code", "error_message")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    ERROR_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    partition: int
    error_code: int
    error_message: str
    def __init__(self, topic_id: _Optional[bytes] = ..., partition: _Optional[int] = ..., error_code: _Optional[int] = ..., error_message: _Optional[str] = ...) -> None: ...

class Decision(_message.Message):
    __slots__ = ("partitions", "replies", "delay_forward", "delay_reply", "close", "close_after", "trail", "gone", "dead_letters", "dry_runs")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REPLIES_FIELD_NUMBER: _ClassVar[int]
    DELAY_FORWARD_FIELD_NUMBER: _ClassVar[int]
    DELAY_REPLY_FIELD_NUMBER: _ClassVar[int]
    CLOSE_FIELD_NUMBER: _ClassVar[int]
    CLOSE_AFTER_FIELD_NUMBER: _ClassVar[int]
    TRAIL_FIELD_NUMBER: _ClassVar[int]
    GONE_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    DRY_RUNS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[DecidedPartition]
    replies: _containers.RepeatedCompositeFieldContainer[ReplyEdit]
    delay_forward: _duration_pb2.Duration
    delay_reply: _duration_pb2.Duration
    close: Close
    close_after: int
    trail: _containers.RepeatedCompositeFieldContainer[Step]
    gone: bool
    dead_letters: _containers.RepeatedCompositeFieldContainer[DeadLetter]
    dry_runs: _containers.RepeatedCompositeFieldContainer[DryRun]
    def __init__(self, partitions: _Optional[_Iterable[_Union[DecidedPartition, _Mapping]]] = ..., replies: _Optional[_Iterable[_Union[ReplyEdit, _Mapping]]] = ..., delay_forward: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., delay_reply: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., close: _Optional[_Union[Close, str]] = ..., close_after: _Optional[int] = ..., trail: _Optional[_Iterable[_Union[Step, _Mapping]]] = ..., gone: _Optional[bool] = ..., dead_letters: _Optional[_Iterable[_Union[DeadLetter, _Mapping]]] = ..., dry_runs: _Optional[_Iterable[_Union[DryRun, _Mapping]]] = ...) -> None: ...

class DecidedPartition(_message.Message):
    __slots__ = ("topic_id", "topic", "index", "pieces", "malformed")
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    PIECES_FIELD_NUMBER: _ClassVar[int]
    MALFORMED_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    topic: str
    index: int
    pieces: _containers.RepeatedCompositeFieldContainer[Piece]
    malformed: bool
    def __init__(self, topic_id: _Optional[bytes] = ..., topic: _Optional[str] = ..., index: _Optional[int] = ..., pieces: _Optional[_Iterable[_Union[Piece, _Mapping]]] = ..., malformed: _Optional[bool] = ...) -> None: ...

class Piece(_message.Message):
    __slots__ = ("first", "last", "asked", "forwarded", "withheld", "error_code", "policy", "reason", "cause", "rule")
    FIRST_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    ASKED_FIELD_NUMBER: _ClassVar[int]
    FORWARDED_FIELD_NUMBER: _ClassVar[int]
    WITHHELD_FIELD_NUMBER: _ClassVar[int]
    ERROR_CODE_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    RULE_FIELD_NUMBER: _ClassVar[int]
    first: int
    last: int
    asked: AcknowledgeType
    forwarded: AcknowledgeType
    withheld: bool
    error_code: int
    policy: str
    reason: str
    cause: Cause
    rule: str
    def __init__(self, first: _Optional[int] = ..., last: _Optional[int] = ..., asked: _Optional[_Union[AcknowledgeType, str]] = ..., forwarded: _Optional[_Union[AcknowledgeType, str]] = ..., withheld: _Optional[bool] = ..., error_code: _Optional[int] = ..., policy: _Optional[str] = ..., reason: _Optional[str] = ..., cause: _Optional[_Union[Cause, str]] = ..., rule: _Optional[str] = ...) -> None: ...

class Step(_message.Message):
    __slots__ = ("policy", "took", "reason", "error", "failed", "cause", "rules")
    POLICY_FIELD_NUMBER: _ClassVar[int]
    TOOK_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    policy: str
    took: _duration_pb2.Duration
    reason: str
    error: str
    failed: FailureMode
    cause: Cause
    rules: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, policy: _Optional[str] = ..., took: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., reason: _Optional[str] = ..., error: _Optional[str] = ..., failed: _Optional[_Union[FailureMode, str]] = ..., cause: _Optional[_Union[Cause, str]] = ..., rules: _Optional[_Iterable[str]] = ...) -> None: ...

class EndpointsRequest(_message.Message):
    __slots__ = ("connection", "principal", "client_id", "software", "nodes")
    CONNECTION_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    SOFTWARE_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    connection: Connection
    principal: Principal
    client_id: str
    software: str
    nodes: _containers.RepeatedCompositeFieldContainer[Node]
    def __init__(self, connection: _Optional[_Union[Connection, _Mapping]] = ..., principal: _Optional[_Union[Principal, _Mapping]] = ..., client_id: _Optional[str] = ..., software: _Optional[str] = ..., nodes: _Optional[_Iterable[_Union[Node, _Mapping]]] = ...) -> None: ...

class Node(_message.Message):
    __slots__ = ("id", "host", "port", "upstream")
    ID_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    UPSTREAM_FIELD_NUMBER: _ClassVar[int]
    id: int
    host: str
    port: int
    upstream: str
    def __init__(self, id: _Optional[int] = ..., host: _Optional[str] = ..., port: _Optional[int] = ..., upstream: _Optional[str] = ...) -> None: ...

class EndpointsResponse(_message.Message):
    __slots__ = ("nodes", "host", "port_base")
    NODES_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORT_BASE_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[NodeEndpoint]
    host: str
    port_base: int
    def __init__(self, nodes: _Optional[_Iterable[_Union[NodeEndpoint, _Mapping]]] = ..., host: _Optional[str] = ..., port_base: _Optional[int] = ...) -> None: ...

class NodeEndpoint(_message.Message):
    __slots__ = ("id", "host", "port")
    ID_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    PORT_FIELD_NUMBER: _ClassVar[int]
    id: int
    host: str
    port: int
    def __init__(self, id: _Optional[int] = ..., host: _Optional[str] = ..., port: _Optional[int] = ...) -> None: ...
