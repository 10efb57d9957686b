package outage

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/tap"
)

// Hand is a member of a share group that a test controls by hand: one request at a time, on one connection. The caller
// must call Close.
type Hand struct {
	*attack.Conn
	attack.Member
	addr  string
	topic [16]byte
}

// NewHand returns a member that is not connected yet.
func NewHand(addr, group string, topicID [16]byte) *Hand {
	return &Hand{Member: attack.Member{Group: group, ID: "AAAAAAAAAAAAAAAAAAAAAA"}, addr: addr, topic: topicID}
}

// Join connects to a proxy and joins the group, which creates it.
func Join(addr, group, topic string, id [16]byte) (*Hand, error) {
	h := NewHand(addr, group, id)
	if err := h.Dial(); err != nil {
		return nil, err
	}
	return h, h.Conn.Join(h.Member, topic)
}

// Dial opens a new connection, without a share session.
func (h *Hand) Dial() (err error) {
	if h.Conn != nil {
		h.Close()
	}
	h.Epoch = 0
	h.Conn, err = attack.Dial(h.addr, "")
	return err
}

func (h *Hand) exchange(q kmsg.Request) (*tap.Exchange, error) {
	frame := h.Frame(q)
	x, _, err := tap.ReadRequest(frame)
	if err != nil {
		return nil, err
	}
	answer, err := h.Exchange(frame)
	if err != nil {
		return x, err
	}
	h.Epoch++
	return x, x.ReadAnswer(answer)
}

// Fetch fetches until this call has acquired n records of each partition, and returns their delivery counts.
func (h *Hand) Fetch(ctx context.Context, partitions int32, n int) (map[tap.Target]map[int64]int16, error) {
	var all []attack.Ack
	for p := range partitions {
		all = append(all, attack.Ack{Topic: h.topic, Partition: p, Last: -1})
	}
	got, held := map[tap.Target]map[int64]int16{}, 0
	for held < n*int(partitions) {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%d of %d records for %s are there: %w", held, n*int(partitions), h.Group, ctx.Err())
		}
		x, err := h.exchange(h.Member.Fetch(1000, all...))
		if err != nil {
			return nil, err
		}
		for t, all := range x.Acquired {
			if got[t] == nil {
				got[t] = map[int64]int16{}
			}
			for _, a := range all {
				for o := a.First; o <= a.Last; o++ {
					got[t][o] = a.Count
					held++
				}
			}
		}
		for _, code := range x.Fetch {
			if code != 0 { // the broker does not know the group yet, and the error stays for the whole session
				h.Epoch = 0
			}
		}
		if h.Epoch == 0 { // the error comes at once, so many members would keep the broker busy
			time.Sleep(50 * time.Millisecond)
		}
	}
	return got, nil
}

// Acknowledge sends one ShareAcknowledge for partitions of the topic.
func (h *Hand) Acknowledge(all ...attack.Ack) (*tap.Exchange, error) {
	for i := range all {
		all[i].Topic = h.topic
	}
	return h.exchange(h.Member.Acknowledge(all...))
}
