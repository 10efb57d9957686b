package tryout

import (
	"fmt"
	"regexp"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// key returns the key of record n. A consumer prints it after processing the record.
func key(n int) string { return fmt.Sprintf("record-%06d", n) }

var keys = regexp.MustCompile(`record-[0-9]{6}`)

// Place is the position of a record.
type Place struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// String returns the form that "ackproxy explain" takes.
func (p Place) String() string { return fmt.Sprintf("%s/%d/%d", p.Topic, p.Partition, p.Offset) }

// entry is the state of a record.
type entry struct {
	key       string
	place     Place
	printed   int // how often the consumer printed the key
	delivered int
	accepted  bool // the consumer accepted it, whatever the answer was
	again     int  // deliveries after that
	archived  bool // the broker gave it up
}

// book has the state of all records. It observes the proxy.
type book struct {
	limits *policy.DeliveryLimits

	topic string

	mu       sync.Mutex
	entries  map[Place]*entry
	byKey    map[string]*entry
	effects  int // number of printed keys
	first    time.Time
	progress time.Time // when the broker last accepted a settling acknowledgement
	stall    time.Duration
	struck   time.Time // time of the last fault
}

var _ policy.LeaseObserver = (*book)(nil)

func newBook(t chaos.Traffic) *book {
	return &book{topic: t.Topic, entries: map[Place]*entry{}, byKey: map[string]*entry{}}
}

// made adds a produced record.
func (b *book) made(r *kgo.Record) {
	e := &entry{key: string(r.Key), place: Place{r.Topic, r.Partition, r.Offset}}
	b.entries[e.place], b.byKey[e.key] = e, e
}

// print reads a line that the consumer printed.
func (b *book) print(line []byte) {
	k := keys.Find(line)
	if k == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.byKey[string(k)]; e != nil {
		if e.printed++; e.printed == 1 {
			b.effects++
		}
	}
}

// printed returns the number of printed keys.
func (b *book) printed() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.effects
}

// fault adds an injected fault.
func (b *book) fault(f chaos.Fault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.struck = f.At
}

// times returns when the first record was delivered, when the last one was settled (or the time of the first delivery),
// and when the last fault was injected.
func (b *book) times() (first, progress, fault time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.first, b.progress, b.struck
}

// each calls do for the entries between two offsets. The caller holds b.mu. Clients can claim any offsets, so only
// existing entries are visited.
func (b *book) each(partition int32, first, last int64, do func(*entry)) {
	for at := (Place{b.topic, partition, max(first, 0)}); at.Offset <= last; at.Offset++ {
		e := b.entries[at]
		if e == nil {
			return
		}
		do(e)
	}
}

// Delivered implements policy.LeaseObserver.
func (b *book) Delivered(d *policy.Delivery) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.first.IsZero() {
		b.first = time.Now()
		b.progress = b.first
	}
	for _, a := range d.Acquired {
		b.each(d.Partition, a.First, a.Last, func(e *entry) {
			if e.delivered++; e.accepted {
				e.again++
			}
		})
	}
}

// Lapsed implements policy.LeaseObserver.
func (b *book) Lapsed(l *policy.Lapse) {
	limit := int16(b.limits.Of(l.Group).Count)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range l.Acquired {
		b.each(l.Partition, a.First, a.Last, func(e *entry) { e.archived = e.archived || a.DeliveryCount >= limit })
	}
}

// Observe implements policy.Observer.
func (b *book) Observe(o *policy.Outcome) {
	if o.Decision == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range o.Decision.Partitions {
		d := &o.Decision.Partitions[i]
		code, answered := o.Reply.Code(d.TopicID, d.Index)
		took := answered && code == 0
		for _, p := range d.Pieces {
			if p.Asked == policy.Accept {
				b.each(d.Index, p.First, p.Last, func(e *entry) { e.accepted = true })
			}
			if took && !p.Withheld && (p.Forwarded == policy.Accept || p.Forwarded == policy.Reject) {
				now := time.Now()
				b.stall, b.progress = max(b.stall, now.Sub(b.progress)), now
			}
		}
	}
}
