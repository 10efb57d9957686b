rules:
- name: a
  match: {group: g}
  do: {error: NONE}
#> 4:15: rules[0].do.error: a rule cannot fake success, because the client would forget the record (write an error, as in INVALID_RECORD_STATE)
---
rules:
- name: a
  match: {group: g}
  do: {top_level_error: NONE}
#> 4:25: rules[0].do.top_level_error: a rule cannot fake success, because the client would forget the record (write an error, as in INVALID_RECORD_STATE)
---
rules:
- name: a
  match: {group: g}
  do: {error: INVALID_RECORD_STAT}
#> 4:15: rules[0].do.error: Kafka has no error "INVALID_RECORD_STAT" (the nearest possible error is INVALID_RECORD_STATE)
---
rules:
- name: a
  match: {group: g}
  do: {error: invalid_record_stat}
#> 4:15: rules[0].do.error: Kafka has no error "invalid_record_stat" (the nearest possible error is INVALID_RECORD_STATE)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: OFFSET_OUT_OF_RANGE}
#> 4:15: rules[0].do.error: brokers never return OFFSET_OUT_OF_RANGE for ShareAcknowledge: it concerns fetching from an offset, which share groups do not do (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: FETCH_SESSION_ID_NOT_FOUND}
#> 4:15: rules[0].do.error: brokers never return FETCH_SESSION_ID_NOT_FOUND for ShareAcknowledge: it concerns fetching from an offset, which share groups do not do (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: OFFSET_NOT_AVAILABLE}
#> 4:15: rules[0].do.error: brokers never return OFFSET_NOT_AVAILABLE for ShareAcknowledge: it concerns fetching from an offset, which share groups do not do (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: ILLEGAL_GENERATION}
#> 4:15: rules[0].do.error: brokers never return ILLEGAL_GENERATION for ShareAcknowledge: it concerns group membership, which is not part of these requests (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: UNKNOWN_MEMBER_ID}
#> 4:15: rules[0].do.error: brokers never return UNKNOWN_MEMBER_ID for ShareAcknowledge: it concerns group membership, which is not part of these requests (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: REBALANCE_IN_PROGRESS}
#> 4:15: rules[0].do.error: brokers never return REBALANCE_IN_PROGRESS for ShareAcknowledge: it concerns group membership, which is not part of these requests (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: FENCED_MEMBER_EPOCH}
#> 4:15: rules[0].do.error: brokers never return FENCED_MEMBER_EPOCH for ShareAcknowledge: it concerns group membership, which is not part of these requests (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: COORDINATOR_LOAD_IN_PROGRESS}
#> 4:15: rules[0].do.error: brokers never return COORDINATOR_LOAD_IN_PROGRESS for ShareAcknowledge: they report trouble with a coordinator as COORDINATOR_NOT_AVAILABLE (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: NOT_COORDINATOR}
#> 4:15: rules[0].do.error: brokers never return NOT_COORDINATOR for ShareAcknowledge: they report trouble with a coordinator as COORDINATOR_NOT_AVAILABLE (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: INVALID_TXN_STATE}
#> 4:15: rules[0].do.error: brokers never return INVALID_TXN_STATE for ShareAcknowledge: it concerns producers and transactions (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: INVALID_PRODUCER_EPOCH}
#> 4:15: rules[0].do.error: brokers never return INVALID_PRODUCER_EPOCH for ShareAcknowledge: it concerns producers and transactions (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: TOPIC_ALREADY_EXISTS}
#> 4:15: rules[0].do.error: brokers never return TOPIC_ALREADY_EXISTS for ShareAcknowledge: it belongs to other requests (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {error: MESSAGE_TOO_LARGE}
#> 4:15: rules[0].do.error: brokers never return MESSAGE_TOO_LARGE for ShareAcknowledge: it belongs to other requests (write one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  phase: response
  do: {error: KAFKA_STORAGE_ERROR}
#> 5:15: rules[0].do.error: a broker that returns KAFKA_STORAGE_ERROR has not applied the request (write phase: request, or one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  phase: response
  do: {error: UNKNOWN_TOPIC_OR_PARTITION}
#> 5:15: rules[0].do.error: a broker that returns UNKNOWN_TOPIC_OR_PARTITION has not applied the request (write phase: request, or one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  phase: response
  do: {error: NOT_LEADER_OR_FOLLOWER}
#> 5:15: rules[0].do.error: a broker that returns NOT_LEADER_OR_FOLLOWER has not applied the request (write phase: request, or one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  phase: response
  do: {error: TOPIC_AUTHORIZATION_FAILED}
#> 5:15: rules[0].do.error: a broker that returns TOPIC_AUTHORIZATION_FAILED has not applied the request (write phase: request, or one of INVALID_RECORD_STATE, INVALID_REQUEST, FENCED_STATE_EPOCH, GROUP_ID_NOT_FOUND, UNKNOWN_SERVER_ERROR, COORDINATOR_NOT_AVAILABLE; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareFetch}
  phase: response
  do: {top_level_error: SHARE_SESSION_NOT_FOUND}
#> 5:25: rules[0].do.top_level_error: a broker that returns SHARE_SESSION_NOT_FOUND has not applied the request (write phase: request, or one of UNKNOWN_SERVER_ERROR; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareFetch}
  phase: response
  do: {top_level_error: GROUP_AUTHORIZATION_FAILED}
#> 5:25: rules[0].do.top_level_error: a broker that returns GROUP_AUTHORIZATION_FAILED has not applied the request (write phase: request, or one of UNKNOWN_SERVER_ERROR; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareFetch}
  phase: response
  do: {top_level_error: UNSUPPORTED_VERSION}
#> 5:25: rules[0].do.top_level_error: a broker that returns UNSUPPORTED_VERSION has not applied the request (write phase: request, or one of UNKNOWN_SERVER_ERROR; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareFetch}
  phase: request
  do: {top_level_error: UNKNOWN_SERVER_ERROR}
#> 5:25: rules[0].do.top_level_error: UNKNOWN_SERVER_ERROR is an error for a partition, not for a whole request (write error instead of top_level_error; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareFetch}
  do: {error: SHARE_SESSION_NOT_FOUND}
#> 4:15: rules[0].do.error: SHARE_SESSION_NOT_FOUND is an error for a whole request, not for a partition (write top_level_error instead of error; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareFetch}
  do: {top_level_error: INVALID_RECORD_STATE}
#> 4:25: rules[0].do.top_level_error: INVALID_RECORD_STATE is an error for a partition, not for a whole request (write error instead of top_level_error; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareFetch}
  phase: request
  do: {error: SHARE_SESSION_NOT_FOUND}
#> 5:15: rules[0].do.error: SHARE_SESSION_NOT_FOUND is an error for a whole request, not for a partition (write top_level_error instead of error; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareAcknowledge}
  do: {top_level_error: SHARE_SESSION_LIMIT_REACHED}
#> 4:25: rules[0].do.top_level_error: SHARE_SESSION_LIMIT_REACHED is returned only for ShareFetch, which opens sessions (write match: {api: ShareFetch}; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g}
  do: {top_level_error: SHARE_SESSION_LIMIT_REACHED}
#> 4:25: rules[0].do.top_level_error: SHARE_SESSION_LIMIT_REACHED is returned only for ShareFetch, which opens sessions (write match: {api: ShareFetch}; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g}
#> 2:3: rules[0]: the rule does nothing (write do: {error: INVALID_RECORD_STATE}; or top_level_error, fetch_error, delay, disconnect, hold, cut, no_answer)
---
rules:
- name: a
  match: {group: g}
  do: {error: INVALID_RECORD_STATE, disconnect: true}
#> 4:7: rules[0].do: there is more than one fault: error, disconnect (keep one; delay goes with an error)
---
rules:
- name: a
  match: {group: g}
  do: {delay: 1s, disconnect: true}
#> 4:15: rules[0].do.delay: a delay cannot be combined with disconnect (remove one of them)
---
rules:
- name: a
  match: {group: g}
  do: {jitter: 1s, error: INVALID_RECORD_STATE}
#> 4:16: rules[0].do.jitter: there is no delay (write delay as well)
---
rules:
- name: a
  match: {group: g}
  do: {delay: 2m}
#> 4:15: rules[0].do.delay: the duration 2m is out of range (write 0s to 1m)
---
rules:
- name: a
  match: {group: g}
  do: {delay: 5}
#> 4:15: rules[0].do.delay: the duration 5 has no unit (write 5s, or another of ms, s, m, h, d)
---
rules:
- name: a
  match: {group: g}
  do: {accept: true}
#> 4:8: rules[0].do.accept: unknown key (the nearest known key is rules[0].do.cut, the keys here are error, top_level_error, fetch_error, delay, jitter, disconnect, hold, cut, no_answer, force)
---
rules:
- name: a
  match: {group: g, api: Produce}
  do: {error: INVALID_RECORD_STATE}
#> 3:10: rules[0].match: Produce cannot be selected by group (select it by topic, partitions, client_id, principal, source)
#> 4:15: rules[0].do.error: brokers are not known to return INVALID_RECORD_STATE for Produce (write one of NOT_ENOUGH_REPLICAS, MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE, CORRUPT_MESSAGE, INVALID_RECORD, INVALID_TIMESTAMP, INVALID_TOPIC_EXCEPTION, INVALID_REQUIRED_ACKS, UNKNOWN_TOPIC_ID, UNSUPPORTED_FOR_MESSAGE_FORMAT, TOPIC_AUTHORIZATION_FAILED, TRANSACTIONAL_ID_AUTHORIZATION_FAILED, OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH, INVALID_PRODUCER_ID_MAPPING, INVALID_TXN_STATE, CONCURRENT_TRANSACTIONS, TRANSACTION_ABORTABLE, REQUEST_TIMED_OUT, NOT_LEADER_OR_FOLLOWER, UNKNOWN_TOPIC_OR_PARTITION, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, type: accepted}
  do: {error: INVALID_RECORD_STATE}
#> 3:27: rules[0].match.type[0]: "accepted" is not a value of this setting (write gap, accept, release, reject or renew)
---
rules:
- name: a
  match: {group: g, offsets: 9..3}
  do: {error: INVALID_RECORD_STATE}
#> 3:30: rules[0].match.offsets: "9..3" is not a range from a lower number to a higher one (write 1000..2000, 1000.. or an offset)
---
rules:
- name: a
  match: {group: g, delivery_count: 0}
  do: {error: INVALID_RECORD_STATE}
#> 3:37: rules[0].match.delivery_count: deliveries are counted from 1 on (write 1, 2..3, 2.. or any)
---
rules:
- name: a
  match: {group: g, source: 10.0.0.1/8}
  do: {error: INVALID_RECORD_STATE}
#> 3:29: rules[0].match.source[0]: "10.0.0.1/8" is an address in a network (write 10.0.0.0/8, or the address alone)
---
rules:
- name: a
  match: {group: g, acknowledgements: none}
  do: {error: INVALID_RECORD_STATE}
#> 3:39: rules[0].match.acknowledgements: error needs acknowledgements, and the rule matches only requests without any (remove it, or write top_level_error)
---
rules:
- name: a
  match: {group: g, topic: t, acknowledgements: none}
  do: {delay: 1s}
#> 3:49: rules[0].match.acknowledgements: topic, partitions, offsets and type need acknowledgements (remove it, or those)
---
rules:
- name: a
  match: {group: g, partitions: [-1]}
  do: {error: INVALID_RECORD_STATE}
#> 3:34: rules[0].match.partitions[0]: the number -1 is out of range (write 0 or more)
---
rules:
- name: a
  do: {delay: 1s}
#> 2:3: rules[0]: the rule affects every group and client (name a group, a topic or a client in match, or write match: {everything: true})
---
rules:
- name: a
  match: {group: "*"}
  do: {delay: 1s}
#> 2:3: rules[0]: the rule affects every group and client (name a group, a topic or a client in match, or write match: {everything: true})
---
rules:
- name: a
  match: {group: g}
  when: {once: true, nth: 3}
  do: {delay: 1s}
#> 4:9: rules[0].when: has more than one of once, nth, every, first and probability (keep one; between and times work with each of them)
---
rules:
- name: a
  match: {group: g}
  when: {probability: 1.5}
  do: {delay: 1s}
#> 4:23: rules[0].when.probability: "1.5" is not a probability above 0 and up to 1 (write 0.05 for one in twenty)
---
rules:
- name: a
  match: {group: g}
  when: {nth: 0}
  do: {delay: 1s}
#> 4:15: rules[0].when.nth: the number 0 is out of range (write 1 or more)
---
rules:
- name: a
  match: {group: g}
  when: {between: 5m..10s}
  do: {delay: 1s}
#> 4:19: rules[0].when.between: "5m..10s" is not a time from one duration to a longer one (write 10s..5m)
---
rules:
- name: a
  match: {group: g}
  when: {often: true}
  do: {delay: 1s}
#> 4:10: rules[0].when.often: unknown key (the nearest known key is rules[0].when.once, the keys here are once, nth, every, first, probability, between, times)
---
#> 0:0: rules: there is no rule (write rules: [{name: refused, do: {error: INVALID_RECORD_STATE}}])
---
rules:
- match: {group: g}
  do: {delay: 1s}
#> 2:3: rules[0]: the rule has no name (write one: the audit log names the rule of each fault)
---
rules:
- name: a
  match: {group: g}
  phase: both
  do: {delay: 1s}
#> 4:10: rules[0].phase: "both" is not a value of this setting (write request or response)
---
rules:
- name: a
  match: {group: g}
  do: {delay: 1s}
- name: a
  match: {group: g}
  do: {disconnect: true}
#> 5:9: rules[1].name: rules[0] has this name (write another: the audit log names the rule of each fault)
---
rules: [
#> 1:1: YAML: not valid YAML: the text ends inside a list or mapping (close each [ and {)
---
rules:
- name: a
  match: {group: g}
  phase: response
  do: {hold: 1s}
#> 5:14: rules[0].do.hold: holding a response has no effect on locks (write phase: request)
---
rules:
- name: a
  match: {group: g, acknowledgements: none}
  do: {hold: 1s}
#> 4:14: rules[0].do.hold: there is no lock to wait for (write match: {acknowledgements: some})
---
rules:
- name: a
  match: {group: g}
  do: {cut: 9}
#> 4:13: rules[0].do.cut: works only on responses (write phase: response)
---
rules:
- name: a
  match: {group: g}
  phase: response
  do: {cut: 0}
#> 5:13: rules[0].do.cut: the number 0 is out of range (write 1 or more)
---
rules:
- name: a
  match: {group: g, api: ShareGroupHeartbeat}
  do: {error: UNKNOWN_MEMBER_ID}
#> 4:15: rules[0].do.error: a heartbeat has no acknowledgements (write top_level_error instead of error)
---
rules:
- name: a
  match: {group: g, api: ShareGroupHeartbeat}
  do: {top_level_error: UNKNOWN_MEMBER_ID}
#> 4:25: rules[0].do.top_level_error: a heartbeat that the broker never sees has no response (write phase: response, or do: {disconnect: true})
---
rules:
- name: a
  match: {group: g, api: ShareGroupHeartbeat}
  phase: response
  do: {top_level_error: SHARE_SESSION_NOT_FOUND}
#> 5:25: rules[0].do.top_level_error: brokers never return SHARE_SESSION_NOT_FOUND for ShareGroupHeartbeat: it belongs to other requests (write one of INVALID_REQUEST, GROUP_ID_NOT_FOUND, TOPIC_AUTHORIZATION_FAILED, GROUP_AUTHORIZATION_FAILED, UNSUPPORTED_VERSION, UNKNOWN_SERVER_ERROR, FENCED_MEMBER_EPOCH, UNKNOWN_MEMBER_ID, GROUP_MAX_SIZE_REACHED, COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g}
  phase: response
  do: {top_level_error: GROUP_MAX_SIZE_REACHED}
#> 5:25: rules[0].do.top_level_error: brokers never return GROUP_MAX_SIZE_REACHED for ShareAcknowledge: it belongs to other requests (write one of UNKNOWN_SERVER_ERROR; force: true allows it anyway)
---
rules:
- name: a
  match: {group: g, api: ShareGroupHeartbeat, topic: t}
  do: {disconnect: true}
#> 3:10: rules[0].match: a heartbeat has no acknowledgements (remove acknowledgements, topic, partitions, offsets and type)
---
rules: [{name: a, match: {client_id: c, api: Produse}, do: {delay: 1s}}]
#> 1:46: rules[0].match.api[0]: Kafka has no API "Produse" (the nearest is Produce)
---
rules: [{name: a, match: {client_id: c, api: AddRaftVoter}, do: {delay: 1s}}]
#> 1:46: rules[0].match.api[0]: AddRaftVoter gets no faults, because its key may also carry acknowledgements (write another API)
---
rules: [{name: a, match: {client_id: c, api: Fetch}, do: {error: REQUEST_TIMED_OUT, force: true}}]
#> 1:66: rules[0].do.error: ackproxy cannot put an error into a response to Fetch (write delay or disconnect)
---
rules: [{name: a, match: {client_id: c, api: Produce}, do: {error: DUPLICATE_SEQUENCE_NUMBER, force: true}}]
#> 1:68: rules[0].do.error: a rule cannot fake success, and clients take DUPLICATE_SEQUENCE_NUMBER for success (write another error)
---
rules: [{name: a, match: {client_id: c, api: Produce}, do: {error: 46, force: true}}]
#> 1:68: rules[0].do.error: a rule cannot fake success, and clients take DUPLICATE_SEQUENCE_NUMBER for success (write another error)
---
rules: [{name: a, match: {client_id: c, api: Produce}, do: {error: 0, force: true}}]
#> 1:68: rules[0].do.error: a rule cannot fake success, because the client would forget the record (write an error, as in INVALID_RECORD_STATE)
---
rules: [{name: a, match: {client_id: c, api: Produce}, do: {error: NOT_ENOUGH_REPLICAS_AFTER_APPEND}}]
#> 1:68: rules[0].do.error: brokers return NOT_ENOUGH_REPLICAS_AFTER_APPEND for Produce only in the phase response (write phase: response, or one of NOT_ENOUGH_REPLICAS, MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE, CORRUPT_MESSAGE, INVALID_RECORD, INVALID_TIMESTAMP, INVALID_TOPIC_EXCEPTION, INVALID_REQUIRED_ACKS, UNKNOWN_TOPIC_ID, UNSUPPORTED_FOR_MESSAGE_FORMAT, TOPIC_AUTHORIZATION_FAILED, TRANSACTIONAL_ID_AUTHORIZATION_FAILED, OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH, INVALID_PRODUCER_ID_MAPPING, INVALID_TXN_STATE, CONCURRENT_TRANSACTIONS, TRANSACTION_ABORTABLE, REQUEST_TIMED_OUT, NOT_LEADER_OR_FOLLOWER, UNKNOWN_TOPIC_OR_PARTITION, KAFKA_STORAGE_ERROR, UNKNOWN_SERVER_ERROR; force: true allows it anyway)
---
rules: [{name: a, match: {client_id: c, api: Produce}, do: {hold: 1s}}]
#> 1:67: rules[0].do.hold: Produce has no lock to wait for (write delay)
---
rules: [{name: a, match: {client_id: c, api: EndTxn, topic: t}, do: {disconnect: true}}]
#> 1:26: rules[0].match: EndTxn cannot be selected by topic (select it by client_id, principal, source)
---
rules: [{name: a, match: {client_id: c, group: g}, do: {delay: 1s, force: true}}]
#> 1:75: rules[0].do.force: there is no error to force (remove it, or write error or top_level_error)
---
process: [{name: a}]
#> 1:10: process: a running proxy signals no process (use ackproxy chaos test)
---
process: [{do: freeze, grace: 1s}]
#> 1:11: process[0]: the fault has no name (write one: the result names each fault)
#> 1:31: process[0].grace: only terminate has a grace period (remove it, or write do: terminate)
---
traffic: {poison: 1}
#> 1:19: traffic.poison: a running proxy writes no records (use ackproxy chaos test)
