package proxy

// internalRequest is a kind of request that the proxy itself sends. The proxy has no credentials, so it uses a client's
// connection. The zero value stands for a request of the client.
type internalRequest uint8

const (
	// Metadata, before the first request after authentication: cluster_check.go
	internalClusterCheck internalRequest = iota + 1
	// Metadata, on an idle connection or before the next request: topic_lookup.go
	internalTopicLookup
	internalStartOffsets // DescribeShareGroupOffsets, after a heartbeat: heartbeat.go
	internalCloseSession // ShareAcknowledge, in place of the last fetch of a drain: drain.go
)

// isAddedRequest reports whether the request is added to the client's, and does not replace one. Metrics leave those
// out.
func (r internalRequest) isAddedRequest() bool { return r != 0 && r != internalCloseSession }

// newInternalExchange returns the exchange for a request that the proxy adds. Responses are matched by their order, so
// the client may use the same correlation id.
func newInternalExchange(kind internalRequest, key, version int16) exchange {
	return exchange{correlationID: -1, key: key, version: version, flags: flagInternal, internal: kind}
}

// handleInternalResponse handles the response to a request of the proxy.
func (r *responseHandler) handleInternalResponse(frame []byte) error {
	switch r.exchange.internal {
	case internalClusterCheck:
		return r.handleClusterCheck(frame)
	case internalTopicLookup:
		r.handleTopicLookup(frame)
	case internalStartOffsets:
		r.conn.srv.flow.OnStartOffsets(r.exchange.heartbeat, frame)
	case internalCloseSession: // the connection ends next
	}
	return nil
}
