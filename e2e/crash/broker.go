package crash

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/tap"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// brokers is the number of brokers.
const brokers = 1

// Broker is the broker behind the proxy. A tap records its traffic.
type Broker interface {
	Addrs() []string // addresses of the taps
	Watch(w watcher)
	Prepare(ctx context.Context) error // creates topics and configures the group
	Close() error
}

// watcher gets the share requests and their answers.
type watcher interface {
	asked(*tap.Exchange)
	saw(*tap.Exchange)
}

// watched passes exchanges to a watcher that is set later.
type watched struct{ watcher atomic.Pointer[watcher] }

func (w *watched) Watch(other watcher) { w.watcher.Store(&other) }

func (w *watched) asked(x *tap.Exchange) {
	if other := w.watcher.Load(); other != nil {
		(*other).asked(x)
	}
}

func (w *watched) saw(x *tap.Exchange) {
	if other := w.watcher.Load(); other != nil {
		(*other).saw(x)
	}
}

// Fake is the embedded broker. It answers some dead letters slowly, so that the spool is used.
type Fake struct {
	watched
	cluster *kfake.Cluster
	taps    []*tap.Tap
}

// slow is the delay of a slow answer.
const slow = 2 * budget

// NewFake starts the embedded broker. slowPart is the share of dead letters, from 0 to 1, that it answers slowly.
func NewFake(slowPart float64) (*Fake, error) {
	f := &Fake{}
	c, err := testkit.NewBroker(kfake.NumBrokers(brokers), kfake.SeedTopics(partitions, source, letters), kfake.ListenFn(f.listen),
		kfake.BrokerConfigs(map[string]string{"group.share.heartbeat.interval.ms": "1000", "group.share.delivery.count.limit": fmt.Sprint(limit)}))
	if err != nil {
		return nil, err
	}
	f.cluster = c
	c.SetGroupConfigs(group, map[string]string{"share.auto.offset.reset": "earliest"})
	lettersID := c.TopicInfo(letters).TopicID
	isForLetters := func(t kmsg.ProduceRequestTopic) bool { return t.Topic == letters || t.TopicID == lettersID }
	c.ControlKey(int16(kmsg.Produce), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if q := r.(*kmsg.ProduceRequest); q.Acks == -1 && slices.ContainsFunc(q.Topics, isForLetters) && rand.Float64() < slowPart {
			c.SleepControl(func() { time.Sleep(slow) })
		}
		return nil, nil, false
	})
	// Unlike Kafka, the embedded broker omits the aborted transactions from a response that reaches MaxBytes. A redrive
	// would then take the history of a killed run for committed. The limits of the partitions still apply.
	c.ControlKey(int16(kmsg.Fetch), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		r.(*kmsg.FetchRequest).MaxBytes = math.MaxInt32
		return nil, nil, false
	})
	return f, nil
}

// listen puts a tap in front of each listener, at the address that clients get.
func (f *Fake) listen(network, address string) (net.Listener, error) {
	l, err := net.Listen(network, address)
	if err != nil {
		return nil, err
	}
	t, err := tap.Listen("127.0.0.1:0", l.Addr().String(), f.asked, f.saw)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	f.taps = append(f.taps, t)
	return tapped{l, t.Addr()}, nil
}

// tapped is a listener that reports the address of its tap.
type tapped struct {
	net.Listener
	at net.Addr
}

func (t tapped) Addr() net.Addr { return t.at }

// Addrs returns the addresses of the taps.
func (f *Fake) Addrs() []string { return f.cluster.ListenAddrs() }

// Prepare does nothing: the embedded broker is ready.
func (f *Fake) Prepare(context.Context) error { return nil }

// Close stops the broker and its taps.
func (f *Fake) Close() error {
	f.cluster.Close()
	var errs []error
	for _, t := range f.taps {
		errs = append(errs, t.Close())
	}
	return errors.Join(errs...)
}

// Real is an Apache Kafka broker. It advertises the address of its tap.
type Real struct {
	watched
	cluster *kafka.Cluster
	tap     *tap.Tap
}

// NewReal puts a tap in front of a broker. The caller still owns the cluster.
func NewReal(c *kafka.Cluster) (*Real, error) {
	r := &Real{cluster: c}
	var err error
	r.tap, err = tap.Listen(c.Nodes[0].Relayed(), c.Nodes[0].RelayTarget(), r.asked, r.saw)
	return r, err
}

// Addrs returns the address of the tap.
func (r *Real) Addrs() []string { return []string{r.cluster.Nodes[0].Relayed()} }

// Prepare creates the topics and configures the group.
func (r *Real) Prepare(ctx context.Context) error {
	for _, t := range []string{source, letters} {
		if _, err := r.cluster.CreateTopic(ctx, t, partitions); err != nil {
			return err
		}
	}
	return r.cluster.ShareGroup(ctx, group, map[string]string{"share.delivery.count.limit": fmt.Sprint(limit)})
}

// Close stops the tap.
func (r *Real) Close() error { return r.tap.Close() }
