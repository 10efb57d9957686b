package live

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// What is counted.
const (
	counterAccept = iota
	counterRelease
	counterReject
	counterRedelivered
	counterLapsed
	counterRefused
	numCounters
)

var counterNames = [numCounters]string{"accept", "release", "reject", "again", "lapsed", "refused"}

const (
	rateStep  = 5 * time.Second
	rateSteps = 120 // ten minutes of five seconds each

	maxErrors = 100
)

// rates counts records by what happened to them, for each step of time.
type rates struct {
	firstStep, lastStep int64 // numbers of the steps since 1970
	counts              [rateSteps + 1][numCounters]int64
	errors              map[string]int64 // refused records by error
}

// countersAt returns the counters for a time. Times that are too old count for the oldest step.
func (r *rates) countersAt(t time.Time) *[numCounters]int64 {
	r.advanceTo(t)
	now := max(t.UnixNano()/int64(rateStep), r.lastStep-rateSteps)
	return &r.counts[now%int64(len(r.counts))]
}

// advanceTo adds the steps up to a time.
func (r *rates) advanceTo(t time.Time) {
	now := t.UnixNano() / int64(rateStep)
	if r.firstStep == 0 {
		r.firstStep = now
		r.lastStep = now
	}
	r.lastStep = max(r.lastStep, now-int64(len(r.counts)))
	for r.lastStep < now {
		r.lastStep++
		r.counts[r.lastStep%int64(len(r.counts))] = [numCounters]int64{}
	}
}

func newRates() *rates { return &rates{errors: map[string]int64{}} }

// addRecords counts the records of an event.
func (r *rates) addRecords(e *story.Event, counterIndex int, records int64) {
	r.countersAt(e.At())[counterIndex] += records
	if name := e.Verdict.ErrorName; counterIndex == counterRefused &&
		(len(r.errors) < maxErrors || r.errors[name] > 0) {
		r.errors[name] += records
	}
}

type ratesView struct {
	Group  string               `json:"group"` // empty means all groups
	Step   int64                `json:"step_ms"`
	Series map[string][]float64 `json:"series"` // records a second
	Errors map[string]int64     `json:"errors"`
}

// buildView returns the finished steps.
func (r *rates) buildView(now time.Time) *ratesView {
	r.advanceTo(now)
	v := &ratesView{Step: rateStep.Milliseconds(), Series: map[string][]float64{}, Errors: r.errors}
	for c, name := range counterNames {
		values := []float64{}
		for at := max(r.firstStep, r.lastStep-rateSteps); at < r.lastStep; at++ {
			values = append(values, float64(r.counts[at%int64(len(r.counts))][c])/rateStep.Seconds())
		}
		v.Series[name] = values
	}
	return v
}
