// Package client runs members of share groups for tests, each in its own process: Java's KafkaShareConsumer, librdkafka
// through confluent-kafka for Python, franz-go's kgo, and kafkats for Node. Their programs are in e2e/clients.
//
// # Options
//
// All take --bootstrap --topic --group --client-id --mode --count --seed --max-poll. The mode is implicit or explicit.
// With -sync added, the client commits after each poll, and Java with -each after each record. A client ends when it
// has settled --count records, or on SIGTERM.
//
//	--rejects N             of 100 records, releases N and rejects them when they come again
//	--settings default      keeps the library's time-outs, back-off and prefetching
//	--hang N                Java only: renews the records with the offset N for ever
//	--poison N              always releases records whose offset is a multiple of N
//	--failures N            rejects N % of the deliveries at random
//	--retries N             Java and Python only: releases N % of the deliveries at random
//	--outage FILE           rejects all while the file exists, or with --outage-every N each Nth offset
//	--work N                works N ms on each record, and accepts all
//	--poll-work N           not for kafkats: works N ms on each poll, however many records it has
//	--renew                 not for Python: renews locks
//	--acquire record_limit  not for Python: limits how many records a fetch locks
//	--ca FILE               connects with TLS
//	--cert FILE             shows a client certificate (certificate and key in one file)
//	--mechanism NAME        logs in with PLAIN, SCRAM-SHA-256 or OAUTHBEARER, and --user and --password
//
// Without these options, explicit clients choose by (31·seed + 7·partition + 13·offset) mod 10. For 0, they release the
// first delivery. For 1, they reject it. For 2, they first renew the lock if the offset is below 100. They accept
// everything else.
//
// kafkats has no polls. It sends all acknowledgements with ShareAcknowledge, and awaits their responses before it
// fetches again, so -sync changes nothing. It also has -each. It releases the records of its first fetch unseen, and
// never ends its share session. It can end with an error when it loses its connections.
//
// # Output
//
// The clients print one JSON object per line, with one of these events:
//   - poll: records arrived. Not kafkats.
//   - ready: kafkats has joined its group, and its first fetch is over.
//   - ack (topic, partition, offset, delivery_count, type): what the client asks for.
//   - result (topic, partition, offsets, error): what the library's callback reported; error is null for success. kgo
//     reports no offsets, so the oldest batch of the partition is assumed.
//   - commit (topic, partition, error): the result of a synchronous commit, for Java and Python.
//   - nodes (nodes): the broker addresses that the library knows, each time they change. For kgo, the addresses that it
//     connected to. Not kafkats.
//   - error (error), and closed (settled).
package client
