// Package proxy forwards Kafka connections between clients and brokers. It looks at the header of every frame, decodes
// the few messages that carry acknowledgements or broker addresses, and forwards everything else unchanged.
//
// The path of a request:
//
//	client ─► listener ─► conn: request loop ─┬─ opaque ───────────────► broker
//	                                          └─ share request: decode, remember ─► broker
//	client ◄──────── conn: response loop ◄─┬─ opaque ◄────────────────── broker
//	                                       └─ remembered: fix endpoints, observe ◄─
//
// Where to find what:
//
//   - listeners.go accepts clients. The interface mode decides which broker a connection is for, and which address
//     clients are told for each broker. ports.go is the mode in which each broker has its own port.
//   - upstream.go dials brokers. Each client connection has exactly one broker connection, for its whole life.
//   - conn.go runs the two loops of a connection: one for requests, one for responses.
//   - half.go is the core of both loops. It reads into a pooled buffer, looks at frames in place, and writes a run of
//     unchanged frames at once. A direction that waits for input holds no buffer.
//   - loop_linux.go serves the halves of many TCP connections on one goroutine, and half_linux.go is their work there.
//     half_conn.go reads any other net.Conn, with a goroutine for each half.
//   - tls.go encrypts and decrypts in memory, and leaves the sockets to the halves.
//   - request.go and response.go decide what happens to each frame. The request loop decides what the answer will need,
//     and stores it in pending.go, in order. keeps.go counts the memory that this takes.
//   - nodes.go knows the address of each broker. advertised.go knows which addresses clients are told instead.
//   - apiversions.go and sasl.go follow the two exchanges that change which requests may come next. newer_versions.go
//     reports what a newer Kafka has, and client_claims.go remembers what a client has said of itself.
//   - topic_names.go has the names of topics. topic_lookup.go asks the broker for those that are missing.
//
// The subpackage internal/frames edits the bytes of frames. The subpackage internal/leases tracks which records were
// delivered to which member.
//
// Rules that always hold:
//
//   - Bytes leave as they came, unless that message was changed on purpose. The proxy adds one kind of request to a
//     client's connection, Metadata for missing names of topics. The client never gets its answer.
//   - Responses leave in request order. Each one is checked against its correlation id.
//   - A broker's own address never reaches a client.
//   - When one side closes, the other side learns of it at once. The exception is a broker that speaks TLS: it would
//     drop its answers, so it learns of the end after the last answer.
package proxy
