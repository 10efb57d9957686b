package live

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

const (
	// MaxLagGroups limits the groups whose lag is queried.
	MaxLagGroups = 1000

	lagInterval    = 5 * time.Second
	maxLagInterval = time.Minute
	// rateInterval is the time over which the difference of two snapshots gives the rates of a group.
	rateInterval = 30 * time.Second
)

// Lag has the brokers' latest snapshot. An older lag is only for the chart: a stale one would mislead an autoscaler.
type Lag struct {
	latest    atomic.Pointer[sharelag.Snapshot] // never changed
	recent    []*sharelag.Snapshot              // without their Earlier, oldest first
	isPolling atomic.Bool                       // a snapshot will come
	history   lagHistory

	// Markers belongs to the goroutine that queries the brokers.
	Markers sharelag.MarkerCheck
}

// Latest returns the snapshot, or nil. It is safe for concurrent use.
func (l *Lag) Latest() *sharelag.Snapshot { return l.latest.Load() }

// QueryBrokers returns a new snapshot, with the history that the timeline needs.
func (l *Lag) QueryBrokers(ctx context.Context, brokers *kgo.Client, groups []string) *sharelag.Snapshot {
	snapshot := sharelag.TakeSnapshot(ctx, brokers, groups...)
	snapshot.AddHistory(ctx, brokers, timeline.WindowBoundaries(snapshot.At, FindingsWindow),
		cmp.Or(l.Latest(), snapshot).History)
	l.Markers.Check(ctx, brokers, snapshot)
	return snapshot
}

// Store makes a snapshot the latest.
func (l *Lag) Store(snapshot *sharelag.Snapshot) { l.StoreWithOlder(snapshot, nil) }

// StoreWithOlder is like Store, and adds the groups that are queried less often.
func (l *Lag) StoreWithOlder(snapshot *sharelag.Snapshot, older map[string]*sharelag.Snapshot) {
	for len(l.recent) > 1 && snapshot.At.Sub(l.recent[1].At) >= rateInterval {
		l.recent = slices.Delete(l.recent, 0, 1)
	}
	latest := *snapshot
	if len(l.recent) > 0 {
		latest.CompareWithEarlier(l.recent[0])
	}
	l.recent = append(l.recent, snapshot)

	all := latest.WithOlder(older)
	l.history.add(all)
	l.latest.Store(all)
}

var errLagQueryPanicked = errors.New("an internal error has stopped the query")

// GuardLagQuery calls query, which stores snapshots in lag. After a panic, the lag is unknown rather than stale.
func (l *Live) GuardLagQuery(lag *Lag, query func()) {
	if !l.panics.Guard("the query for the lag", query) {
		lag.latest.Store(&sharelag.Snapshot{At: time.Now(), Err: errLagQueryPanicked})
	}
}

// LagPollInterval returns how long to wait after a snapshot. A cluster that needs long for it is asked less often.
func LagPollInterval(took time.Duration) time.Duration {
	return min(max(lagInterval, 3*took), maxLagInterval)
}

// Access lets the page of one proxy ask the brokers.
type Access struct {
	// Options returns the options of a Kafka client, or nil if the proxy has no access of its own.
	Options func() []kgo.Opt
	// Groups returns the groups that a broker has confirmed.
	Groups func() []string
	// OmitAddresses keeps the hosts of members off the page, as they are kept out of the log.
	OmitAddresses bool
}

// watchLag asks the brokers while somebody watches, until ctx is cancelled.
func (l *Live) watchLag(ctx context.Context, lag *Lag) {
	options := l.cfg.Access.Options()
	if options == nil {
		return
	}

	brokers, err := kgo.NewClient(options...)
	if err != nil { // the part of the proxy that has these settings reports that
		return
	}
	defer brokers.Close()

	lag.isPolling.Store(true)
	backOff := lagInterval
	for pause := time.Duration(0); contexts.Sleep(ctx, pause) == nil; {
		pause = time.Second
		groups := l.cfg.Access.Groups()
		if len(groups) == 0 {
			lag.latest.Store(nil)
		}
		if l.viewerCount() == 0 || len(groups) == 0 {
			continue
		}

		began := time.Now()
		snapshot := lag.QueryBrokers(ctx, brokers, groups[:min(len(groups), MaxLagGroups)])
		if l.cfg.Access.OmitAddresses {
			omitAddresses(snapshot)
		}

		lag.Store(snapshot)
		if snapshot.Err == nil {
			backOff = lagInterval
		} else { // its credentials may allow only writing, and the brokers log each refusal
			backOff = min(2*backOff, maxLagInterval)
		}
		pause = max(backOff, LagPollInterval(time.Since(began)))
	}
}

// lagErrorNotes says why the page of one proxy lacks some lag.
func (m *model) lagErrorNotes(cfg *Config) []Note {
	if cfg.Access == nil {
		return nil
	}

	snapshot := m.brokers()
	if snapshot == nil || snapshot.Err == nil {
		return nil
	}

	return []Note{
		{
			Kind: "lag_unreadable",
			Text: "With this proxy's own credentials, the brokers returned incomplete information: " +
				snapshot.Err.Error(),
		},
	}
}

func omitAddresses(s *sharelag.Snapshot) {
	for _, g := range s.Groups {
		for i := range g.Members {
			g.Members[i].Host = ""
		}
	}
}
