package roster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
)

var now = time.Date(2026, time.March, 1, 12, 0, 0, 0, time.UTC)

func ago(seconds int) time.Time { return now.Add(-time.Duration(seconds) * time.Second) }

// index builds the index of an audit topic.
type index struct{ Runs }

func (i *index) line(stream string, seq, age int, release, control, rest string) {
	i.AddLine(fmt.Appendf(nil,
		`{"v":1,"type":"audit.control","id":"01","stream":{"id":%q,"seq":%d},"time":{"event":%q},"proxy":{"version":%q},"control":{%s}%s}`,
		stream, seq, ago(age).Format("2006-01-02T15:04:05.000000Z"), release, control, rest))
}

func statusWith(age int, sum string) string {
	return fmt.Sprintf(`"kind":"status","status":{"started":%q,"rules":[{"sha256":%q}]}`,
		ago(age).Format(time.RFC3339), sum)
}

func (i *index) beat(age int, e audittopic.Entry) {
	e.Kind = audittopic.KindHeartbeat
	i.AddEntry(e, ago(age))
}

// proxy adds a run that began and was last heard so many seconds ago.
func (i *index) proxy(stream string, began, heard int, sum string, groups ...string) {
	i.line(stream, 2, began, "0.8.0", statusWith(began, sum), "")
	i.beat(heard, audittopic.Entry{Stream: stream, Groups: groups})
}

func summary(r Roster) string {
	var rows []string
	for _, p := range r.Proxies {
		words := []string{p.Stream, string(p.State)}
		if p.Status == nil {
			words = append(words, "?")
		}
		if p.Restarts > 0 {
			words = append(words, fmt.Sprintf("restarts=%d kills=%d", p.Restarts, p.Kills))
		}
		for _, d := range p.Differs {
			words = append(words, "differs="+string(d.In))
		}
		rows = append(rows, strings.Join(words, " "))
	}

	return strings.Join(rows, "; ")
}

func TestRoster(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		build func(x *index, v *View)
		want  string
	}{
		{"the odd one comes first", func(x *index, _ *View) {
			x.proxy("a/1", 99, 1, "new")
			x.proxy("b/1", 99, 1, "new")
			x.proxy("c/1", 99, 1, "old")
		}, "c/1 running differs=rules; a/1 running; b/1 running"},
		{"a tie", func(x *index, _ *View) {
			x.proxy("a/1", 99, 1, "new", "g")
			x.proxy("b/1", 99, 1, "old", "g", "h")
		}, "a/1 running differs=rules; b/1 running differs=rules"},
		{"other groups are no peers", func(x *index, _ *View) {
			x.proxy("host-1/1", 99, 1, "new", "g")
			x.proxy("host-2/1", 99, 1, "old", "h")
		}, "host-1/1 running; host-2/1 running"},
		{"an idle pod has the peers of its workload", func(x *index, _ *View) {
			x.proxy("pay-7d9f5c6b8d-x2k4q/1", 99, 1, "new", "g")
			x.proxy("pay-7d9f5c6b8d-b5n7z/1", 99, 1, "new", "g")
			x.proxy("pay-55f4b9c7c-m8w2t/1", 99, 1, "old")
			x.proxy("shop-0/1", 99, 1, "own")
		}, "pay-55f4b9c7c-m8w2t/1 running differs=rules; pay-7d9f5c6b8d-b5n7z/1 running; pay-7d9f5c6b8d-x2k4q/1 running; shop-0/1 running"},
		{"a new pod has the peers of the one that it replaces", func(x *index, _ *View) {
			x.proxy("pay-0/1", 99, 50, "old", "g")
			x.beat(50, audittopic.Entry{Stream: "pay-0/1", Stopped: true})
			x.proxy("pay-1/1", 9, 1, "new")
			x.proxy("canary-0/1", 99, 1, "old", "g")
		}, "canary-0/1 running differs=rules; pay-1/1 running differs=rules; pay-0/1 stopped ?"},
		{"a restart keeps its peers", func(x *index, _ *View) {
			x.proxy("host-1/1", 99, 1, "one", "g")
			x.proxy("host-2/1", 99, 50, "two", "h")
			x.beat(50, audittopic.Entry{Stream: "host-2/1", Stopped: true})
			x.proxy("host-2/2", 9, 1, "two")
		}, "host-1/1 running; host-2/2 running restarts=1 kills=0"},
		{"a policy that is a dry run", func(x *index, _ *View) {
			x.proxy("a/1", 99, 1, "new")
			x.proxy("b/1", 99, 1, "new")
			x.proxy("c/1", 99, 1, "new")
			x.line("c/1", 3, 99, "0.8.0", strings.TrimSuffix(statusWith(99, "new"), "}")+`,"dry_runs":["rules"]}`, "")
		}, "c/1 running differs=dry_runs; a/1 running; b/1 running"},
		{"an older release differs only in what is known", func(x *index, _ *View) {
			x.proxy("a/1", 99, 1, "new")
			x.proxy("b/1", 99, 1, "new")
			x.line("c/1", 1, 9999, "0.7.0", `"kind":"start"`, "")
			x.beat(1, audittopic.Entry{Stream: "c/1"})
		}, "c/1 running ? differs=release; a/1 running; b/1 running"},
		{"a silent proxy is not known, and is no peer", func(x *index, _ *View) {
			x.proxy("a/1", 99, 1, "new")
			x.proxy("b/1", 99, 11, "old")
			x.proxy("forgotten/1", 9999, 3601, "old")
		}, "b/1 silent ?; a/1 running"},
		{"a deaf reader blames nobody", func(x *index, v *View) {
			x.proxy("a/1", 99, 11, "new")
			v.HeartbeatsIncomplete = true
		}, "a/1 unknown ?"},
		{"restarts", func(x *index, _ *View) {
			x.proxy("a/3", 50, 1, "new")
			x.beat(1, audittopic.Entry{Stream: "a/3", Replaces: "a/2"})
			x.proxy("a/2", 80, 60, "old")
			x.proxy("a/1", 99, 90, "old")
			x.line("a/1", 3, 90, "0.8.0", `"kind":"stop"`, "")
		}, "a/3 running restarts=2 kills=1"},
		{"namesakes keep their rows", func(x *index, _ *View) {
			x.proxy("a/1", 99, 60, "new")
			x.proxy("a/2", 98, 20, "new")
			x.line("a/2", 3, 20, "0.8.0", `"kind":"stop"`, "")
			x.proxy("a/3", 50, 1, "new")
		}, "a/1 silent ?; a/3 running; a/2 stopped ?"},
		{"a line from the journal of a killed run is not the status of the next", func(x *index, _ *View) {
			x.proxy("a/1", 99, 60, "old")
			x.line("a/2", 2, 61, "0.8.0", statusWith(99, "old"), `,"recovered_from":"a/1"`)
			x.beat(1, audittopic.Entry{Stream: "a/2"})
		}, "a/2 running ? restarts=1 kills=1"},
		{"a late copy does not replace a newer status", func(x *index, _ *View) {
			x.line("a/1", 9, 5, "0.8.0", statusWith(99, "new"), "")
			x.proxy("a/1", 99, 1, "old")
			x.proxy("b/1", 99, 1, "new")
		}, "a/1 running; b/1 running"},
		{"a status that cannot be read ends the one before", func(x *index, _ *View) {
			x.proxy("a/1", 99, 1, "old")
			x.line("a/1", 9, 5, "0.8.0", `"kind":"status","status":{"rules":7}`, "")
		}, "a/1 running ?"},
		{"lines do not show that a proxy runs", func(x *index, v *View) {
			x.line("a/1", 2, 9999, "0.8.0", statusWith(9999, "new"), "")
			v.Basis = FromEvents
			v.KeepsIdle = true
		}, "a/1 no_end_logged"},
	} {
		var x index
		v := View{Now: now, Since: now.Add(-DefaultRetention), Basis: FromHeartbeats}
		c.build(&x, &v)
		if got := summary(x.Roster(v)); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestRestartKeepsTheLettersThatWereLeftBehind(t *testing.T) {
	const (
		last     = `"kind":"status","status":{"started":%q,"ephemeral":%t,"letters":[{"waiting":500,"refused":3}]}`
		newDisk  = `"kind":"status","status":{"started":%q}`
		sameDisk = `"kind":"status","status":{"started":%q,"found_letters":true}`
		older    = `"kind":"start","at":%q`
	)

	for _, c := range []struct {
		ephemeral, killed bool
		next              string
		want              int
	}{
		{true, false, newDisk, 503}, {false, false, newDisk, 503}, {false, true, newDisk, 503},
		{true, false, sameDisk, 0}, {false, true, sameDisk, 0},
		{true, false, older, 503}, {false, false, older, 0},
	} {
		var x index
		x.line("billing-0/a", 9, 60, "0.8.0", fmt.Sprintf(last, ago(900).Format(time.RFC3339), c.ephemeral), "")
		beat := audittopic.Entry{Stream: "billing-0/b", Replaces: "billing-0/a"}
		if !c.killed {
			x.line("billing-0/a", 10, 60, "0.8.0", `"kind":"stop"`, "")
			beat.Replaces = ""
		}

		x.line("billing-0/b", 2, 50, "0.8.0", fmt.Sprintf(c.next, ago(50).Format(time.RFC3339)), "")
		x.beat(1, beat)
		p := x.Roster(View{Now: now, Since: ago(3600), Basis: FromHeartbeats}).Proxies[0]
		if p.Restarts != 1 || p.LeftBehind != c.want || p.NeedsAttention() != (c.want > 0 || c.killed) {
			t.Errorf("%+v: got %+v, want one restart that has left %d letters", c, p, c.want)
		}
	}
}
