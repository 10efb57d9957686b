package wire

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// withoutLookups returns a broker connection without the proxy's requests for names of topics and their answers, and the
// number of these requests.
func withoutLookups(b *Conn) (rest *Conn, lookups int) {
	all, err := Exchanges(b.ToServer(), b.ToClient())
	if err != nil || !slices.ContainsFunc(all, isLookup) {
		return b, 0 // the comparison reports the error
	}
	rest = &Conn{Relay: b.Relay}
	for _, e := range all {
		if isLookup(e) {
			lookups++
			continue
		}
		rest.toServer.Write(e.Request)
		rest.toClient.Write(e.Answer)
	}
	return rest, lookups
}

// isLookup reports whether a request is exactly the one that the proxy may add: Metadata with the correlation id -1, for
// topics by their ids or for the cluster alone, which creates none.
func isLookup(e Exchange) bool {
	const version = 12
	correlationID := int32(binary.BigEndian.Uint32(e.Request[8:]))
	body := 14 + len(e.ClientID) + 1 // the header ends without tags
	if e.Key != int16(kmsg.Metadata) || e.Version != version || correlationID != -1 || body > len(e.Request) {
		return false
	}
	q := kmsg.MetadataRequest{Version: version}
	if q.ReadFrom(e.Request[body:]) != nil {
		return false
	}
	byName := slices.ContainsFunc(q.Topics, func(t kmsg.MetadataRequestTopic) bool { return t.Topic != nil })
	return q.Topics != nil && !byName && !q.AllowAutoTopicCreation
}
