package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/ackproxy/ackproxy/plugins/internal/wire"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

const (
	maxAsks  = 1024     // requests that wait to be sent
	atOnce   = 32 << 10 // bytes that gRPC certainly accepts before the plugin reads them
	envelope = 64       // maximum overhead of a message, in bytes
)

// decisionStream is one stream of decisions. runSendLoop and runReceiveLoop serve it, and end with it. The caller of requestDecision sends the request itself if that cannot block.
type decisions struct {
	stream grpc.BidiStreamingClient[policyv1.DecideRequest, policyv1.DecideResponse]
	ended  <-chan struct{} // from the session
	counts *counts
	limit  int // maximum size of a message, in bytes
	asks   chan ask
	large  chan struct{} // has an element while a large record is sent

	sending sync.Mutex // protects the sending of one message

	mu      sync.Mutex
	next    uint64
	waiting map[uint64]*question
	silence silence
	sent    int // bytes of all requests and their records
	taken   int // bytes that the plugin has certainly read, because it answered later requests
}

// ask is an entry of the queue. It is small: after a cancelled request, only this remains.
type ask struct {
	id     uint64
	cancel bool // tells the plugin that nobody waits for the answer
	chunk  bool // sends the next chunk of records
}

// question is a request that a caller waits for.
type question struct {
	m        *policyv1.DecideRequest
	group    string
	size     int // in bytes
	deadline time.Time
	sent     int                           // value of decisionStream.sentBytes after this request; 0 if it was not sent
	answer   chan *policyv1.DecideResponse // has room for a request for records and for the answer after it

	telling bool // records are being sent to the plugin
	chunk   *policyv1.RecordsChunk
	taken   chan struct{} // closed when chunk was sent
}

func newDecisions(s *session, stream grpc.BidiStreamingClient[policyv1.DecideRequest, policyv1.DecideResponse], c *counts) *decisions {
	return &decisions{
		stream: stream, ended: s.ended, counts: c, limit: s.wants.message, asks: make(chan ask, maxAsks), waiting: map[uint64]*question{},
		large: make(chan struct{}, 1),
	}
}

// ask gets one decision from the plugin. r is the translation of original. Waiting for room in the queue counts as part of the time.
func (d *decisions) ask(ctx context.Context, r *policyv1.Request, of *policy.Request) (v policy.Verdict, err error) {
	size := proto.Size(r) + envelope
	if size > d.limit {
		return v, fmt.Errorf("a request of %d bytes: %w", size, ErrTooLarge)
	}
	q := &question{m: &policyv1.DecideRequest{Request: r}, group: r.GetGroupId(), size: size, answer: make(chan *policyv1.DecideResponse, 2)}
	q.deadline, _ = ctx.Deadline()
	id := d.expect(q)
	defer d.forget(id)
	if err := d.put(ctx, ask{id: id}, size); err != nil {
		return v, err
	}
	m, err := d.wait(ctx, q)
	for t := (telling{d: d, id: id, q: q, of: of}); err == nil && m.GetRecords() != nil; {
		err = t.tell(ctx, m.GetRecords())
		if err == nil {
			m, err = d.wait(ctx, q)
		} else if errors.Is(err, errSpoke) {
			m = t.next
			err = nil
		}
	}
	if err == nil {
		return d.read(m)
	}
	if ctx.Err() != nil && d.forget(id) {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			d.noteMissed()
		}
		select {
		case d.asks <- ask{id: id, cancel: true}:
		default:
		}
	}
	return v, d.explainMiss(q, err)
}

// put sends a message at once if it fits, and queues it otherwise.
func (d *decisions) put(ctx context.Context, a ask, size int) error {
	if d.roomFor(size) && d.sending.TryLock() {
		defer d.sending.Unlock()
		_ = d.sendOne(a)
		return nil
	}
	select {
	case d.asks <- a:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the plugin does not keep up: %w", ctx.Err())
	case <-d.ended:
		return ErrDown
	}
}

// roomFor reports whether this many bytes can be sent without blocking.
func (d *decisions) roomFor(size int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.sent-d.taken+size <= atOnce
}

// wait returns the next message of the plugin about a request.
func (d *decisions) wait(ctx context.Context, q *question) (*policyv1.DecideResponse, error) {
	select {
	case m := <-q.answer:
		return m, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-d.ended:
	}
	select {
	case m := <-q.answer: // the answer came just before the end
		return m, nil
	default:
		return nil, ErrDown
	}
}

func (d *decisions) read(m *policyv1.DecideResponse) (v policy.Verdict, err error) {
	d.counts.answered.Add(1)
	switch r := m.GetResult().(type) {
	case *policyv1.DecideResponse_Verdict:
		if v, err = wire.ToVerdict(r.Verdict); err != nil {
			return policy.Verdict{}, fmt.Errorf("the plugin's verdict: %w", err)
		}
		return v, nil
	case *policyv1.DecideResponse_Error:
		return v, fmt.Errorf("the plugin says: %.512s", printable(r.Error))
	}
	return v, errors.New("the plugin answered neither a verdict nor an error")
}

func (d *decisions) expect(q *question) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next++
	q.m.Id = d.next
	d.waiting[d.next] = q
	if d.silence.group == nil {
		d.silence.group = &q.group
	}
	return d.next
}

// forget removes a request, and reports whether the plugin has it and has not answered.
func (d *decisions) forget(id uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	q := d.waiting[id]
	delete(d.waiting, id)
	return q != nil && q.sent > 0
}

// send sends the queued messages until the session ends.
func (d *decisions) send() {
	for {
		select {
		case a := <-d.asks:
			d.sending.Lock()
			err := d.sendOne(a)
			d.sending.Unlock()
			if err != nil {
				return
			}
		case <-d.ended:
			return
		}
	}
}

// sendOne sends one message, unless its deadline has passed. If sending fails, runReceiveLoop reports the reason. The caller holds sendMu.
func (d *decisions) sendOne(a ask) error {
	if m := d.message(a); m != nil {
		return d.stream.Send(m)
	}
	return nil
}

// message returns the message for a queue entry, or nil if nobody waits for it any more.
func (d *decisions) message(a ask) *policyv1.DecideRequest {
	if a.cancel {
		return &policyv1.DecideRequest{Id: a.id}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	q := d.waiting[a.id]
	if q == nil {
		return nil
	}
	if a.chunk {
		c := q.chunk
		q.chunk = nil
		if c == nil {
			return nil
		}
		close(q.taken)
		d.sent += len(c.GetData()) + envelope
		q.sent = d.sent
		return &policyv1.DecideRequest{Id: a.id, Records: c}
	}
	left := time.Until(q.deadline)
	if left <= 0 {
		return nil
	}
	d.sent += q.size
	q.sent = d.sent
	q.m.TimeLeft = durationpb.New(left)
	return q.m
}

// receive passes on the answers until the stream ends. It returns why the stream ended.
func (d *decisions) receive(unknown func(id uint64)) error {
	for {
		m, err := d.stream.Recv()
		if errors.Is(err, io.EOF) {
			return errors.New("the plugin ended its stream of decisions")
		}
		if err != nil {
			return fmt.Errorf("its stream of decisions: %w", err)
		}
		d.mu.Lock()
		q := d.waiting[m.GetId()]
		last := d.next
		if q != nil {
			d.taken = max(d.taken, q.sent)
		}
		if m.GetRecords() == nil {
			d.silence = silence{}
			if next := d.waiting[m.GetId()+1]; next != nil {
				d.silence.group = &next.group
			}
		}
		switch {
		case m.GetRecords() == nil || q == nil:
			delete(d.waiting, m.GetId())
		case q.telling:
			m = &policyv1.DecideResponse{Id: m.GetId(), Result: &policyv1.DecideResponse_Error{Error: "it wants records before the last ones have come"}}
			delete(d.waiting, m.GetId())
		default:
			q.telling = true
		}
		d.mu.Unlock()
		switch {
		case q != nil:
			q.answer <- m
		case m.GetId() == 0 || m.GetId() > last:
			d.counts.unknown.Add(1)
			unknown(m.GetId())
		default:
			d.counts.late.Add(1)
		}
	}
}
