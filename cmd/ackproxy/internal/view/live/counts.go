package live

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// What is counted.
const (
	accept = iota
	release
	reject
	again
	lapsed
	refused
	counted
)

var countedNames = [counted]string{"accept", "release", "reject", "again", "lapsed", "refused"}

const (
	step  = 5 * time.Second
	steps = 120 // ten minutes of five seconds each

	maxErrors = 100
)

// rates counts records by what happened to them, for each step of time.
type rates struct {
	began, last int64 // numbers of the steps since 1970
	counts      [steps + 1][counted]int64
	errors      map[string]int64 // refused records by error
}

// at returns the counters for a time. Times that are too old count for the oldest step.
func (r *rates) at(t time.Time) *[counted]int64 {
	r.reach(t)
	now := max(t.UnixNano()/int64(step), r.last-steps)
	return &r.counts[now%int64(len(r.counts))]
}

// reach adds the steps up to a time.
func (r *rates) reach(t time.Time) {
	now := t.UnixNano() / int64(step)
	if r.began == 0 {
		r.began = now
		r.last = now
	}
	r.last = max(r.last, now-int64(len(r.counts)))
	for r.last < now {
		r.last++
		r.counts[r.last%int64(len(r.counts))] = [counted]int64{}
	}
}

func newRates() *rates { return &rates{errors: map[string]int64{}} }

// add counts the records of an event.
func (r *rates) add(e *story.Event, what int, records int64) {
	r.at(e.At())[what] += records
	if name := e.Verdict.ErrorName; what == refused && (len(r.errors) < maxErrors || r.errors[name] > 0) {
		r.errors[name] += records
	}
}

type ratesView struct {
	Group  string               `json:"group"` // empty means all groups
	Step   int64                `json:"step_ms"`
	Series map[string][]float64 `json:"series"` // records a second
	Errors map[string]int64     `json:"errors"`
}

// view returns the finished steps.
func (r *rates) view(now time.Time) *ratesView {
	r.reach(now)
	v := &ratesView{Step: step.Milliseconds(), Series: map[string][]float64{}, Errors: r.errors}
	for c, name := range countedNames {
		values := []float64{}
		for at := max(r.began, r.last-steps); at < r.last; at++ {
			values = append(values, float64(r.counts[at%int64(len(r.counts))][c])/step.Seconds())
		}
		v.Series[name] = values
	}
	return v
}
