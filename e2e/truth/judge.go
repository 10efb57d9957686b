package truth

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// log is the audit log, by record.
type log struct {
	records map[place][]*story.Event
	control []*story.Event // events about the log itself
	about   story.Log
	behind  time.Duration // how far the slowest clock is behind
}

var timestamp = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]{15}Z`)

// shifted returns a log as a proxy with a wrong clock would have written it.
func shifted(text []byte, by time.Duration) []byte {
	const layout = "2006-01-02T15:04:05.000000Z"
	return timestamp.ReplaceAllFunc(text, func(old []byte) []byte {
		at, _ := time.Parse(layout, string(old))
		return at.Add(by).AppendFormat(nil, layout)
	})
}

// read sets the clocks of all logs as the plan says, and reads them. All lines must be complete.
func (r *run) read() (*log, error) {
	l := &log{records: map[place][]*story.Event{}, about: story.Log{HighestCounts: map[string]int{}, GroupStreams: map[string]map[string]bool{r.Name: {}}}}
	l.behind = -slices.Min(r.plan.clocks)
	for i, g := range r.proxies {
		text, err := os.ReadFile(g.Audit)
		text = shifted(text, r.plan.clocks[i])
		r.files = append(r.files, g.Audit+".shifted")
		if err = errors.Join(err, os.WriteFile(r.files[i], text, 0o644)); err != nil {
			return nil, err
		}
		for line := range bytes.Lines(text) {
			e, err := story.Parse(bytes.TrimSpace(line))
			switch {
			case err != nil:
				return nil, fmt.Errorf("%w: %s", err, line)
			case e.Type == "audit.control":
				l.control = append(l.control, e)
			case e.Target.Group == r.Name && e.Target.TopicID == r.topicID:
				l.add(e)
			}
			if at := e.At(); at.After(l.about.End) {
				l.about.End = at
			}
		}
	}
	return l, nil
}

// add adds an event to each record that it is about.
func (l *log) add(e *story.Event) {
	about := map[place]bool{}
	note := func(first, last event.Offset) {
		for o := first; o <= last; o++ {
			about[place{e.Target.Partition, int64(o)}] = true
		}
	}
	for _, a := range e.Ack.Asked {
		note(a.First, a.Last)
	}
	for _, a := range e.Lease.Ranges {
		note(a.First, a.Last)
		l.about.HighestCounts[e.Target.Group] = max(l.about.HighestCounts[e.Target.Group], a.Count)
	}
	for _, letters := range e.DeadLetters {
		for _, a := range letters.Ranges {
			note(a.First, a.Last)
		}
	}
	l.about.GroupStreams[e.Target.Group][e.Stream.ID] = true
	for p := range about {
		l.records[p] = append(l.records[p], e)
	}
}

// tell returns the story of a record; nil: the log does not have the record.
func (l *log) tell(p place) *story.Story { return l.tellFrom(p, l.records[p]) }

func (l *log) tellFrom(p place, events []*story.Event) *story.Story {
	if len(events) == 0 {
		return nil
	}
	if all := story.Build(p.offset, slices.Concat(l.control, events), l.about); len(all) > 0 {
		return all[0]
	}
	return nil
}

// tellWithLimit returns the story of a record from the lines that proxies with a configured delivery limit would have written.
func (l *log) tellWithLimit(p place, limit int) *story.Story {
	configured := event.Limit{DeliveryLimit: limit, LimitSource: event.LimitConfigured}
	var events []*story.Event
	for _, original := range l.records[p] {
		e := *original
		e.Ack.Limit = configured
		e.Lease.Limit = configured
		e.Lease.AssumedLimit = 0
		if e.Type == event.TypeLeaseLapsed || e.Type == event.TypePresumedArchived {
			e.Type = event.TypeLeaseLapsed
			if held, _ := event.Find(e.Lease.Ranges, p.offset); held.Count >= limit {
				e.Type = event.TypePresumedArchived
			}
		}
		events = append(events, &e)
	}
	return l.tellFrom(p, events)
}

// missed reports whether a record came so shortly before ackproxy was killed that the log can lack all its events. The
// next process notices that the log was cut off.
func (l *log) missed(got []delivery) bool {
	return slices.ContainsFunc(l.control, func(e *story.Event) bool {
		return slices.ContainsFunc(e.Control.Previous, func(p event.Previous) bool { return p.Ended == event.CutOff }) &&
			slices.ContainsFunc(got, func(d delivery) bool {
				return d.at.Before(e.At().Add(l.behind)) && e.At().Sub(d.at) < story.MaxLapseLogDelay
			})
	})
}

// unansweredFetches returns the events that count fetches without a response.
func (l *log) unansweredFetches() (events []*event.Control) {
	for _, e := range l.control {
		if e.Control.Kind == event.KindUnanswered {
			events = append(events, e.Control)
		}
	}
	return events
}

// judge compares the log's statement about each record with the facts.
func (r *run) judge(s *seen) (*Result, error) {
	l, err := r.read()
	if err != nil {
		return nil, err
	}
	s.unanswered = l.unansweredFetches()
	s.highestCount = l.about.HighestCounts[r.Name]
	result := &Result{sample: map[place]story.State{}}
	states, unknown := map[string]int{}, map[string]int{}
	for p := range int32(partitions) {
		for o := range s.ends[p] {
			at := place{p, o}
			told := l.tell(at)
			state, wrong := check(told, at, s)
			assumed := wrong != "" && told != nil && told.AssumedLimit > 0 && told.AssumedLimit != s.limit
			if assumed {
				_, wrong = check(l.tellWithLimit(at, s.limit), at, s)
			}
			states[string(state)]++
			if result.Records++; result.Records%every == 0 && told != nil {
				result.sample[at] = state
			}
			switch {
			case told == nil && l.missed(s.got[at]):
				result.Unknown++
				unknown["all events, because ackproxy was killed"]++
			case told == nil && wrong != "" && len(s.got[at]) == 0 && s.atKill[at]:
				result.Unknown++
				result.unseen = append(result.unseen, at)
				unknown["all deliveries, which went to a killed proxy"]++
			case assumed && wrong == "":
				result.Assumed++
			case wrong != "":
				result.Disagree++
				if len(result.Wrong) < 20 {
					result.Wrong = append(result.Wrong, fmt.Sprintf("%s/%d/%d: %s\n%s", r.Name, p, o, wrong, text(told)))
				}
			case state == story.Unknown:
				result.Unknown++
				unknown[why(told, at, s)]++
			default:
				result.Agree++
			}
		}
	}
	result.Detail = fmt.Sprintf("%s\nthe log says %s; unknown are %s; %d came in the end", r.plan, counts(states), counts(unknown), len(s.came))
	return result, nil
}

// every is the distance between the records that are also checked with "ackproxy explain".
const every = 997

// explain runs "ackproxy explain" for some of the records. Its result must be the same.
func (r *run) explain(ctx context.Context, result *Result) error {
	program, err := gateway.Program()
	if err != nil {
		return err
	}
	for at, want := range result.sample {
		record := fmt.Sprintf("%s/%d/%d", r.Name, at.partition, at.offset)
		out, err := exec.CommandContext(ctx, program, append([]string{"explain", record, "-o", "json"}, r.files...)...).Output()
		if err != nil {
			return fmt.Errorf("explain %s: %w", record, err)
		}
		var told struct{ State story.State }
		if err := json.Unmarshal(out, &told); err != nil {
			return fmt.Errorf("explain %s: %w", record, err)
		}
		if told.State != want {
			result.Agree--
			result.Disagree++
			result.Wrong = append(result.Wrong, fmt.Sprintf("%s: explain says %s, its lines say %s", record, told.State, want))
		}
	}
	for _, at := range result.unseen {
		record := fmt.Sprintf("%s/%d/%d", r.Name, at.partition, at.offset)
		out, _ := exec.CommandContext(ctx, program, append([]string{"explain", record}, r.files...)...).CombinedOutput()
		if !bytes.Contains(out, []byte("before ackproxy was killed")) {
			result.Unknown--
			result.Disagree++
			result.Wrong = append(result.Wrong, fmt.Sprintf("%s: it has no line, and explain does not name the kill: %s", record, out))
		}
	}
	return nil
}

func counts(n map[string]int) string {
	var all []string
	for _, k := range slices.SortedFunc(maps.Keys(n), func(a, b string) int { return cmp.Compare(n[b], n[a]) }) {
		all = append(all, fmt.Sprintf("%d %s", n[k], cmp.Or(k, "nothing")))
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

// text formats a story for the error report.
func text(s *story.Story) string {
	if s == nil {
		return ""
	}
	var b strings.Builder
	for _, e := range s.Events {
		fmt.Fprintf(&b, "  %s\n", e.Line)
	}
	return b.String()
}
