package live

import (
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

// maxSampleGap is the longest time between two responses that the chart bridges with a line.
const maxSampleGap = 2 * maxLagInterval

// LagSample is the lag of a group in one response of the brokers. Like the lag in the summary, it is the sum over the
// partitions whose lag is known.
type LagSample struct {
	At  int64  `json:"at"`  // in milliseconds
	Lag *int64 `json:"lag"` // nil if the brokers know it for no partition
}

// lagHistory keeps what the brokers have said within FindingsWindow, because they know only the present.
type lagHistory struct {
	mu      sync.Mutex
	byGroup map[string][]LagSample // oldest first
}

func (h *lagHistory) add(snapshot *sharelag.Snapshot) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byGroup == nil {
		h.byGroup = map[string][]LagSample{}
	}

	for name, group := range snapshot.Groups {
		samples := h.byGroup[name]
		at := snapshot.ForGroup(name).At.UnixMilli()
		if len(samples) == 0 || samples[len(samples)-1].At < at {
			h.byGroup[name] = append(samples, LagSample{At: at, Lag: sumKnownLag(group)})
		}
	}

	oldest := snapshot.At.Add(-FindingsWindow - maxSampleGap).UnixMilli()
	for name, samples := range h.byGroup {
		h.byGroup[name] = slices.DeleteFunc(samples, func(s LagSample) bool { return s.At < oldest })
		if len(h.byGroup[name]) == 0 {
			delete(h.byGroup, name)
		}
	}
}

func sumKnownLag(group *sharelag.Group) (sum *int64) {
	if group == nil {
		return nil
	}
	for _, p := range group.Partitions {
		switch {
		case p.Lag == nil:
		case sum == nil:
			sum = new(*p.Lag)
		default:
			*sum += *p.Lag
		}
	}
	return sum
}

// History returns the recent lags of a group, oldest first. It is safe for concurrent use.
func (l *Lag) History(group string) []LagSample {
	l.history.mu.Lock()
	defer l.history.mu.Unlock()
	return slices.Clone(l.history.byGroup[group])
}

// splitIntoLagLines returns the known lags from a time on. A line ends where the lag was unknown, or nobody has asked.
func splitIntoLagLines(samples []LagSample, from time.Time) (lines [][]LagSample) {
	var previous LagSample
	for _, s := range samples {
		if s.At < from.UnixMilli() {
			continue
		}

		continuesLine := previous.Lag != nil && s.At-previous.At <= maxSampleGap.Milliseconds()
		switch {
		case s.Lag == nil:
		case continuesLine:
			lines[len(lines)-1] = append(lines[len(lines)-1], s)
		default:
			lines = append(lines, []LagSample{s})
		}
		previous = s
	}
	return lines
}
