package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// describeHarmlessSlowness names the suspect, because its peers may be members of the same pod.
func (o *outlierSearch) describeHarmlessSlowness(d *deviationFromPeers) string {
	return joinSentences(
		fmt.Sprintf("%s held records in %s longer than the group's other members, but this is not counted as a problem.",
			english.Capitalize(o.suspectDisplayName(d.suspect)), topicName(o.topic.Title())),
		describePaceDifference(&d.subject, &d.peers, "other members"),
		o.describeFastestPeer(d),
		"The difference can also mean that the faster members accept records without processing them.")
}

// describeFastestPeer names the fastest client if it may be a stray consumer: it has another client id, or it is far
// faster than all other peers. Otherwise it returns "".
func (o *outlierSearch) describeFastestPeer(d *deviationFromPeers) string {
	suspect := d.series[0].Member.Client
	paces := map[*ledger.Client]*ledger.Sample{}
	for _, s := range d.compared {
		if client := s.Member.Client; client != suspect {
			paces[client] = cmp.Or(paces[client], new(ledger.Sample))
			paces[client].Add(new(s.Sum().Samples[ledger.Slowness]))
		}
	}
	maps.DeleteFunc(paces, func(_ *ledger.Client, pace *ledger.Sample) bool { return pace.Batches < minFaultyBatches })

	name := func(client *ledger.Client) string { return clientDisplayName(o.view, client.ClientKey) }
	peers := slices.SortedFunc(maps.Keys(paces), func(a, b *ledger.Client) int {
		return cmp.Or(cmp.Compare(paces[a].TimePerRecord(), paces[b].TimePerRecord()), strings.Compare(name(a), name(b)))
	})
	if len(peers) == 0 {
		return ""
	}

	fastest := paces[peers[0]].TimePerRecord()
	isFarFaster := len(peers) > 1 && minSlowdown*fastest < paces[peers[1]].TimePerRecord()
	if peers[0].ID == suspect.ID && !isFarFaster {
		return ""
	}
	return fmt.Sprintf("The fastest is %s, with %s per record.", name(peers[0]), formatMicros(micros.Duration(fastest)))
}
