package incidents

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/util/times"
)

// report is the output of "ackproxy report -o json".
type report struct {
	To       time.Time
	Findings []finding
	Members  []struct {
		counts
		Group    string
		Proxy    string
		MemberID string `json:"member_id"`
	}
}

type finding struct {
	Kind, Group, Text, Proxy, Basis string
	Cause                           string
	ClientID                        string `json:"client_id"`
	Partition                       int32
	Offset, Records                 int64
	EnoughLockMs                    int64 `json:"enough_lock_ms"`
}

// blamesOnlyTheWork reports whether the finding says that records fail, and names no pod, client or other cause.
func (f *finding) blamesOnlyTheWork() bool {
	return f.Kind == "failing" && f.Proxy+f.ClientID+f.Cause == ""
}

func (r *run) command(ctx context.Context, args ...string) ([]byte, error) {
	var said bytes.Buffer
	cmd := exec.CommandContext(ctx, r.program, append([]string{"report", "-o", "json"}, args...)...)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("ackproxy report %v: %w: %s", args, err, &said)
	}
	return out, nil
}

func (r *run) report(ctx context.Context, log []string) (*report, error) {
	out, err := r.command(ctx, log...)
	if err != nil {
		return nil, err
	}
	parsed := new(report)
	return parsed, json.Unmarshal(out, parsed)
}

// noticed is how long after a kill its proxy counts as silent: the lock and 10 s for files, and 10 s for heartbeats.
const noticed = 11 * time.Second

// judge reports on the files, and on the audit topic with the broker's lag. The topic lacks what the killed pod had not
// sent, so its scenario is judged by the files alone, except for the gap.
func (r *run) judge(ctx context.Context) (*Result, error) {
	var files []string
	for _, name := range pods {
		files = append(files, r.pods[name].Audit)
	}
	topic := []string{"--from", "kafka://" + r.bootstrap + "/" + auditTopic}
	result := &Result{Lock: r.Lock, Scenarios: len(r.stages)}
	var killed time.Time
	for _, s := range r.stages {
		s.ledger.with(func() { killed = times.Later(killed, s.ledger.killedAt) })
		if why := s.disturbance(); why != "" {
			result.Disturbed = append(result.Disturbed, s.name+": "+why)
		}
	}
	if len(result.Disturbed) > 0 { // the run has to be repeated anyway
		return result, nil
	}
	for _, log := range [][]string{files, topic} {
		inTopic := log[0] == topic[0]
		judged := func(s *stage) bool { return !inTopic || s.members[0].pod != podKilled }
		var got *report
		var err error
		// Lines are written in the background. If they never add up, the judge says how.
		waiting, cancel := context.WithTimeout(ctx, time.Minute)
		_ = testkit.Until(waiting, "the log", func(context.Context) bool {
			got, err = r.report(ctx, log)
			if err != nil || got.To.After(killed.Add(r.Lock+noticed)) && !slices.ContainsFunc(r.stages, func(s *stage) bool {
				return judged(s) && s.disturbance() == "" && len(s.wrongCounts(got)) > 0
			}) {
				return true
			}
			_ = kafka.Sleep(waiting, time.Second)
			return false
		})
		cancel()
		if err != nil {
			return nil, err
		}
		lists, err := r.lists(ctx, log)
		if err != nil {
			return nil, err
		}
		v := verdict{Result: result, got: got, lists: lists, source: "files", lock: r.Lock, lagKnown: inTopic}
		if inTopic {
			v.source = "topic"
		}
		for _, s := range r.stages {
			if why := s.disturbance(); why != "" {
				result.Disturbed = append(result.Disturbed, s.name+": "+why)
			} else if judged(s) {
				v.stage(s)
			}
		}
		if len(result.Disturbed) == 0 { // a machine that stalls also stops heartbeats
			v.gaps()
		}
	}
	return result, nil
}

func (s *stage) disturbance() (why string) {
	s.ledger.with(func() {
		why = s.ledger.disturbed
		if why == "" && s.ledger.mishaps < s.mishaps {
			why = fmt.Sprintf("only %d of %d mishaps have happened", s.ledger.mishaps, s.mishaps)
		}
	})
	return why
}

// lists returns the records of --records, by kind and group.
func (r *run) lists(ctx context.Context, log []string) (map[[2]string]map[place]bool, error) {
	all := map[[2]string]map[place]bool{}
	for _, kind := range []string{"repeated", "lost", "rejected"} {
		out, err := r.command(ctx, append([]string{"--records", kind}, log...)...)
		if err != nil {
			return nil, err
		}
		for line := range bytes.Lines(out) {
			var one struct {
				Group       string
				Partition   int32
				First, Last int64
			}
			if err := json.Unmarshal(line, &one); err != nil {
				return nil, err
			}
			key := [2]string{kind, one.Group}
			if all[key] == nil {
				all[key] = map[place]bool{}
			}
			for offset := one.First; offset <= one.Last; offset++ {
				all[key][place{one.Partition, offset}] = true
			}
		}
	}
	return all, nil
}

// wrongCounts compares the rows of the members with the ledger of a scenario that has ended.
func (s *stage) wrongCounts(got *report) (wrong []string) {
	if s.endless {
		return nil
	}
	var want map[string]counts
	s.ledger.with(func() { want = s.ledger.counts() })
	for _, m := range got.Members {
		if m.Group != s.name {
			continue
		}
		if m.counts != want[m.MemberID] {
			wrong = append(wrong, fmt.Sprintf("member %s on %s has %+v, and its ledger %+v", m.MemberID, m.Proxy, m.counts, want[m.MemberID]))
		}
		delete(want, m.MemberID)
	}
	for id := range want {
		wrong = append(wrong, "member "+id+" has no row")
	}
	return wrong
}

// verdict judges one report.
type verdict struct {
	*Result
	got      *report
	lists    map[[2]string]map[place]bool
	source   string
	lock     time.Duration
	lagKnown bool
}

func (v *verdict) add(to *[]string, scenario, format string, args ...any) {
	*to = append(*to, fmt.Sprintf("%s, %s: %s", v.source, scenario, fmt.Sprintf(format, args...)))
}

// gaps judges log_incomplete, which is about proxies and not about groups.
func (v *verdict) gaps() {
	found := false
	for _, f := range v.got.Findings {
		switch {
		case f.Kind != "log_incomplete":
		case f.Proxy == podKilled:
			found = true
			v.Findings++
		default:
			v.add(&v.FalseAlarms, f.Proxy, "%s", f.Text)
		}
	}
	if !found {
		v.add(&v.Misses, podKilled, "no log_incomplete")
	}
}

func (v *verdict) stage(s *stage) {
	for _, wrong := range s.wrongCounts(v.got) {
		v.add(&v.Wrong, s.name, "%s", wrong)
	}
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	lists, faulty := s.ledger.records()
	for kind, want := range lists {
		v.Records += len(want)
		if got := v.lists[[2]string{kind, s.name}]; !maps.Equal(got, want) {
			v.add(&v.Wrong, s.name, "--records %s lists %d records, and the ledger has %d: %v and %v", kind, len(got), len(want), got, want)
		}
	}
	want := slices.Clone(s.want)
	if faulty {
		want = append(want, wanted{kind: "repeated"})
	}
	if len(lists["lost"]) > 0 {
		want = append(want, wanted{kind: "lost"})
	}
	for _, f := range v.got.Findings {
		if f.Group != s.name || f.Kind == "log_incomplete" {
			continue
		}
		if s.inputFails && f.blamesOnlyTheWork() {
			continue
		}
		i := slices.IndexFunc(want, func(w wanted) bool {
			return w.kind == f.Kind && (w.proxy == "" || w.proxy == f.Proxy && w.clientID == f.ClientID)
		})
		if i < 0 {
			v.add(&v.FalseAlarms, s.name, "%s: %s", f.Kind, f.Text)
			continue
		}
		want = slices.Delete(want, i, i+1)
		v.Findings++
		if wrong := v.details(s, &f, len(lists[f.Kind])); wrong != "" {
			v.add(&v.Wrong, s.name, "%s: %+v", wrong, f)
		}
	}
	for _, w := range want {
		v.add(&v.Misses, s.name, "no %+v", w)
	}
}

// details returns what is wrong about a finding that should be there. The caller holds the lock of the ledger.
func (v *verdict) details(s *stage, f *finding, listed int) (wrong string) {
	switch f.Kind {
	case "repeated", "lost":
		if f.Records != int64(listed) {
			return fmt.Sprintf("the ledger has %d records", listed)
		}
	case "lock_too_short":
		if needed := s.members[0].mishap(1).locks * float64(v.lock.Milliseconds()); float64(f.EnoughLockMs) < needed {
			return "the lock that it names is not enough"
		}
	case "blocked":
		waiting := int64(len(s.ledger.produced) - len(s.ledger.deliveries))
		held := slices.ContainsFunc(s.ledger.deliveries, func(d *delivery) bool { return d.endless && d.place == place{f.Partition, f.Offset} })
		if !held {
			return "another record is held"
		}
		if v.lagKnown && (f.Records != waiting || f.Basis != "seen") {
			return fmt.Sprintf("%d records wait", waiting)
		}
	}
	return ""
}
