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
	// lagQueryGrace is how much longer than usual a query may take before the snapshot before it is withdrawn.
	lagQueryGrace = 10 * time.Second
	// rateInterval is the time over which the difference of two snapshots gives the rates of a group.
	rateInterval = 30 * time.Second
)

// Lag has the brokers' latest snapshot. An older lag is only for the chart: a stale one would mislead an autoscaler.
type Lag struct {
	latest    atomic.Pointer[sharelag.Snapshot] // never changed
	recent    []*sharelag.Snapshot              // without their Earlier, oldest first
	isPolling atomic.Bool                       // a snapshot will come
	history   lagHistory
	lastRound atomic.Pointer[lagRound]

	// Markers belongs to the goroutine that queries the brokers.
	Markers sharelag.MarkerCheck
}

// lagRound is the result of a round of queries. It is never changed.
type lagRound struct {
	heardAt    time.Time // when the brokers last responded; zero if they never have
	hasFailed  bool      // they did not respond in this round
	validUntil time.Time // when the next round is overdue
}

var errLagOverdue = errors.New("the brokers have not responded in time")

// Latest returns the snapshot, or nil. If the next snapshot is overdue, the result has only an error, because a query
// can hang for minutes. It is safe for concurrent use.
func (l *Lag) Latest() *sharelag.Snapshot {
	if round := l.lastRound.Load(); round != nil && time.Now().After(round.validUntil) {
		return &sharelag.Snapshot{At: round.validUntil, Err: errLagOverdue}
	}
	return l.latest.Load()
}

// EndRound records whether the brokers have responded to a round of queries, and the pause until the next round.
func (l *Lag) EndRound(reached bool, took, pause time.Duration) {
	round := lagRound{hasFailed: !reached, validUntil: time.Now().Add(pause + 2*took + lagQueryGrace)}
	if reached {
		round.heardAt = time.Now()
	} else if before := l.lastRound.Load(); before != nil {
		round.heardAt = before.heardAt
	}
	l.lastRound.Store(&round)
}

// SilentSince returns when the brokers last responded, if they no longer do. Otherwise it returns the zero time.
func (l *Lag) SilentSince() time.Time {
	if round := l.lastRound.Load(); round != nil && (round.hasFailed || time.Now().After(round.validUntil)) {
		return round.heardAt
	}
	return time.Time{}
}

// WhyUnreached says why the brokers have never responded, or returns "" if they have.
func (l *Lag) WhyUnreached() string {
	if round := l.lastRound.Load(); round != nil && !round.heardAt.IsZero() {
		return ""
	}
	if snapshot := l.latest.Load(); snapshot != nil && snapshot.Err != nil {
		return "the brokers cannot be queried: " + snapshot.Err.Error()
	}
	return "the brokers have not responded yet"
}

// QueryBrokers returns a new snapshot, with the history that the timeline needs.
func (l *Lag) QueryBrokers(ctx context.Context, brokers *kgo.Client, groups []string) *sharelag.Snapshot {
	snapshot := sharelag.TakeSnapshot(ctx, brokers, groups...)
	snapshot.AddHistory(ctx, brokers, timeline.WindowBoundaries(snapshot.At, FindingsWindow),
		cmp.Or(l.latest.Load(), snapshot).History)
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
			lag.lastRound.Store(nil)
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
		lag.EndRound(snapshot.HasDescribedGroups(), time.Since(began), pause)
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
