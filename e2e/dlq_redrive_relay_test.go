package e2e

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/tap"
)

// One of so many responses is lost. The history gets far fewer requests than the target.
const (
	copyResponsesPerLoss    = 60
	historyResponsesPerLoss = 20
)

// lossyRelay stands between redrives and the brokers. It loses responses to writes, and tells when copies are on their way.
type lossyRelay struct {
	mu      sync.Mutex
	random  *rand.Rand
	watches map[string]*copyWatch // by dead-letter topic

	lostForCopies, lostForHistory int
}

// copyWatch follows the copies from one dead-letter topic.
type copyWatch struct {
	copiesLeft int
	reached    func() // called once, before the request with the last of these copies goes on
	unanswered int    // requests
}

// relayedRequest is what the relay remembers until the response.
type relayedRequest struct {
	watch         *copyWatch // nil: it has no watched copies
	losesResponse bool
}

func startLossyRelay(t *testing.T, c *kafka.Cluster, seed uint64) *lossyRelay {
	r := &lossyRelay{random: rand.New(rand.NewPCG(seed, 0)), watches: map[string]*copyWatch{}}
	for _, node := range c.Nodes {
		relay, err := tap.Forward(node.Relayed(), node.RelayTarget(), r.serve)
		noError(t, err)
		t.Cleanup(func() { noError(t, relay.Close()) })
	}
	return r
}

// watchCopies calls reached when so many further copies from a dead-letter topic have come. isSending reports whether a
// request with copies awaits its response.
func (r *lossyRelay) watchCopies(dlq string, copies int, reached func()) (isSending func() bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	watch := &copyWatch{copiesLeft: copies, reached: reached}
	r.watches[dlq] = watch

	return func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return watch.unanswered > 0
	}
}

func (r *lossyRelay) countLosses() (forCopies, forHistory int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lostForCopies, r.lostForHistory
}

func (r *lossyRelay) serve(client, server *net.TCPConn) {
	requests := make(chan relayedRequest, 100)
	go func() {
		defer close(requests)
		for {
			frame, err := tap.ReadFrame(client)
			if err != nil {
				return
			}
			request, reached := r.noteRequest(frame)
			if reached != nil {
				reached()
			}
			_, _ = server.Write(frame) // after an error, no response comes
			requests <- request
		}
	}()

	for request := range requests {
		frame, err := tap.ReadFrame(server)
		r.noteResponse(request)
		if err != nil || request.losesResponse {
			client.Close()
			continue
		}
		_, _ = client.Write(frame) // the run may be dead
	}
}

// noteRequest finds copies by their keys, since they are not compressed.
func (r *lossyRelay) noteRequest(frame []byte) (request relayedRequest, reached func()) {
	api := kmsg.Key(binary.BigEndian.Uint16(frame[4:]))
	if api != kmsg.Produce && api != kmsg.EndTxn {
		return request, nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	for dlq, watch := range r.watches {
		copies := bytes.Count(frame, []byte(jobPrefix(dlq)))
		if copies == 0 {
			continue
		}
		watch.unanswered++
		watch.copiesLeft -= copies
		if watch.copiesLeft <= 0 {
			reached, watch.reached = watch.reached, nil
		}
		return relayedRequest{watch: watch, losesResponse: r.random.IntN(copyResponsesPerLoss) == 0}, reached
	}
	return relayedRequest{losesResponse: r.random.IntN(historyResponsesPerLoss) == 0}, nil
}

func (r *lossyRelay) noteResponse(request relayedRequest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if request.watch != nil {
		request.watch.unanswered--
	}

	switch {
	case request.losesResponse && request.watch != nil:
		r.lostForCopies++
	case request.losesResponse:
		r.lostForHistory++
	}
}
