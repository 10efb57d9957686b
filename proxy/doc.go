// Package proxy forwards Kafka connections between clients and brokers. It looks at the header of every frame, decodes
// the few messages that carry acknowledgements or broker addresses, and forwards everything else unchanged.
//
// Rules that always hold:
//
//   - Bytes leave as they came, unless that message was changed on purpose. The proxy sends three requests of its own on a
//     client's connection: Metadata for missing names of topics, Metadata to check the cluster at a remembered address,
//     and, during a drain, a ShareAcknowledge without acknowledgements that ends the share session. The client never gets
//     their answers as such.
//   - Responses leave in request order. Each one is checked against its correlation id.
//   - No answer by which clients find brokers has a broker's own address, unless sasl_v0 is relay.
//   - When one side closes, the other side learns of it at once. The exception is a broker that speaks TLS: it would
//     drop its answers, so it learns of the end after the last answer.
//
// This package owns Kafka's conversation on each connection, and assembles the parts below internal/. To read it, begin with
// three functions: Server.accept in accept.go, requests.Whole in request.go, and responses.rewrite in response.go.
package proxy
