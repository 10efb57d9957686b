package demo

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func perform(t *testing.T, o Options) Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	r, rep, err := Run(ctx, make(chan struct{}), o)
	if err != nil {
		t.Fatalf("the demo failed: %v; notes %v, result %+v", err, rep.Notes, r)
	}
	return r
}

// expected calculates the acknowledgements for a seed and n records: those of the members, and the number of records
// that the latecomer accepts.
func expected(o Options) (c Types, late int64) {
	offsets := map[recordPosition]int64{}
	all := (&demo{Options: o}).sourceTopics()
	for n := range o.Records {
		in := all[n%int64(len(all))]
		p := recordPosition{topic: in.name, partition: int32(n / int64(len(all)) % int64(in.partitions))}
		for deliveries, settled := int32(1), false; !settled; deliveries++ {
			status := ackPattern{seed: o.Seed}.chooseAckType(p.topic, p.partition, offsets[p], deliveries)
			c.add(status.String(), 1)
			if (ackPattern{seed: o.Seed}).nonHolderAlsoAccepts(p.topic, p.partition, offsets[p], deliveries) {
				late++
			}
			settled = status != kgo.AckRelease
		}
		offsets[p]++
	}

	return c, late
}

func TestOnce(t *testing.T) {
	t.Parallel()
	for _, o := range []Options{
		{Records: 2000, Members: 3, Brokers: 3, Seed: 1},
		{Records: 500, Members: 1, Brokers: 1, Seed: 2},
		{Records: 1000, Members: 5, Brokers: 2, Seed: 3},
		{Records: 500, Members: 3, Brokers: 2, Seed: 4, Proxies: 3, TLS: true},
	} {
		o.Once = true
		r := perform(t, o)
		c, late := expected(o)
		all := c
		all.Accept += late

		if r.Records != o.Records || r.Deliveries != c.sum() || r.Client != all || r.Acks != all || !r.Match {
			t.Errorf("%+v\ngot  %+v\nwant %+v", o, r, all)
		}
		if late == 0 || r.Verdicts != (Verdicts{Accepted: c.sum(), Refused: late}) || r.DeadLetters != c.Reject ||
			r.Unlettered != 0 || r.Unaudited != 0 || r.Invented != 0 || r.Escapes != 0 {
			t.Errorf("%+v: got %+v, want the latecomer refused, a dead letter for each Reject, and no differences",
				o, r)
		}

		if r.Carriers.ShareFetch == 0 || r.Carriers.ShareAcknowledge == 0 ||
			r.Carriers.ShareFetch+r.Carriers.ShareAcknowledge != all.sum() {
			t.Errorf("%+v: got carriers %+v, want both used and every acknowledgement counted", o, r.Carriers)
		}
	}
}

// faulty changes the first accepted acknowledgement of a member in the audit log, and stores its number of records.
type faulty struct {
	to      io.Writer
	change  func(line []byte) [][]byte
	records int64
}

func (f *faulty) Write(lines []byte) (int, error) {
	for line := range bytes.Lines(lines) {
		out := [][]byte{line}
		if e, err := event.Parse(line); err == nil && e.Type == "share.ack" && f.records == 0 &&
			bytes.Contains(line, []byte(`"state":"accepted"`)) {
			f.records = int64(e.Ack.Records)
			out = f.change(line)
		}
		for _, l := range out {
			f.to.Write(l)
		}
	}

	return len(lines), nil
}

func TestFaultsAreFound(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(line []byte) [][]byte
		want   func(n int64) Result
	}{
		"dropped": {func([]byte) [][]byte { return nil }, func(n int64) Result { return Result{Unaudited: n} }},
		"doubled": {func(l []byte) [][]byte { return [][]byte{l, l} }, func(n int64) Result {
			return Result{Invented: n}
		}},
		"no verdict": {func(l []byte) [][]byte {
			return [][]byte{bytes.Replace(l, []byte(`"accepted"`), []byte(`"unknown"`), 1)}
		},
			func(n int64) Result { return Result{Verdicts: Verdicts{Unknown: n}} }},
	} {
		t.Run(name, func(t *testing.T) {
			f := &faulty{change: c.change}
			r := perform(t, Options{Records: 200, Members: 2, Brokers: 1, Once: true,
				Between: func(w io.Writer) io.Writer { f.to = w; return f }})
			want := c.want(f.records)
			if f.records == 0 || r.Match || r.Unaudited != want.Unaudited || r.Invented != want.Invented ||
				r.Verdicts.Unknown != want.Verdicts.Unknown {
				t.Errorf("%d changed records: got %+v, want the differences of %+v", f.records, r, want)
			}
		})
	}
}

func TestEscapeIsFound(t *testing.T) {
	t.Parallel()
	dial := func(s *environment) {
		c, err := s.leakDetector.scanningDialer("stray")(t.Context(), "tcp", s.cluster.ListenAddrs()[0])
		if err != nil {
			t.Error(err)
			return
		}
		c.Close()
	}

	r := perform(t, Options{Records: 10, Members: 1, Brokers: 1, Once: true, onStarted: dial})
	if r.Escapes != 1 || r.Match || r.Unaudited != 0 || r.Invented != 0 {
		t.Errorf("got %+v, want a mismatch only for 1 leaked address", r)
	}
}

// With TLS, both the proxy and the brokers use it.
func TestTLS(t *testing.T) {
	t.Parallel()
	greet := func(s *environment) {
		for _, addr := range append(s.cluster.ListenAddrs(), s.server.Addr()) {
			c, err := tls.Dial("tcp", addr, s.certs.clients)
			if err != nil {
				t.Error(err)
				continue
			}
			c.Close()
		}
	}

	if r := perform(t, Options{
		Records:   10,
		Members:   1,
		Brokers:   1,
		Once:      true,
		TLS:       true,
		onStarted: greet,
	}); !r.Match {
		t.Errorf("got %+v, want a match", r)
	}
}

// after calls f when the audit log has n lines.
func after(n int, f func()) func(io.Writer) io.Writer {
	return func(to io.Writer) io.Writer {
		return writerFunc(func(p []byte) (int, error) {
			for range bytes.Lines(p) {
				if n--; n == 0 {
					f()
				}
			}
			return to.Write(p)
		})
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// A demo without a limit settles its records after a stop.
func TestStop(t *testing.T) {
	t.Parallel()
	stop := make(chan struct{})
	r, rep, err := Run(t.Context(), stop, Options{
		Members: 3,
		Brokers: 2,
		Rate:    5000,
		Between: after(50, func() { close(stop) }),
	})
	if err != nil || !r.Match || r.Records == 0 ||
		r.Client.Accept+r.Client.Reject != r.Records+r.Verdicts.Refused+r.Retried {
		t.Errorf("got %+v, error %v and notes %v; want a match with all records settled", r, err, rep.Notes)
	}
}

// Members that must leave early release their records, and both sides count that.
func TestInterrupted(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	r, rep, err := Run(ctx, make(chan struct{}), Options{
		Records: 50_000,
		Members: 3,
		Brokers: 2,
		Once:    true,
		Between: after(100, cancel),
	})
	if err == nil || r.Invented+r.Escapes > 0 || r.Client.Accept+r.Client.Reject >= 50_000 {
		t.Errorf("got %+v, error %v and notes %v; want an early error, and nothing invented or leaked",
			r, err, rep.Notes)
	}

	// On a very busy machine, an answer can take five seconds. Then kgo gives up the session and drops
	// acknowledgements, and the demo reports that.
	told := slices.ContainsFunc(rep.Notes, func(n string) bool {
		return strings.Contains(n, "acknowledgements of") || strings.Contains(n, "no response")
	})
	if !r.Match && !told {
		t.Errorf("%+v, and no member said that an acknowledgement failed: %v", r, rep.Notes)
	}
	if r.Deliveries+r.Verdicts.Refused != r.Client.sum() {
		t.Errorf("%d deliveries, %d acknowledgements, %d of them the latecomer's",
			r.Deliveries, r.Client.sum(), r.Verdicts.Refused)
	}
}

func TestSummary(t *testing.T) {
	t.Parallel()
	tl, lines := played()
	r := outcome(tl, lines)
	tl.addDeadLetter(deadLetter(4))

	var b strings.Builder
	if err := r.WriteText(&b, Report{Members: 2, snapshot: tl.snapshot()}, false, func(string) string {
		return ""
	}); err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{"consumer sent | broker response", "refused INVALID_RECORD_STATE", "members sent",
		"dlq: dead letters: 1 produced",
		"1 dead letter in dlq.demo", "__dlq.errors.offset=4", "The audit log is right"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}

	if strings.ContainsAny(b.String(), "\x1b─") {
		t.Errorf("escapes or box characters where the locale has none:\n%q", b.String())
	}

	r.Unaudited = 1
	r.setWhetherAuditLogMatches()
	b.Reset()

	if r.WriteText(&b, Report{}, false, func(string) string {
		return ""
	}); !strings.Contains(b.String(), "does not match") {
		t.Errorf("a mismatch is not said:\n%s", b.String())
	}
}

func TestPorts(t *testing.T) {
	t.Parallel()
	o := Options{Records: 100, Members: 2, Brokers: 2, Proxies: 2, Once: true}
	if err := o.Ports.Set("22000-22999"); err != nil {
		t.Fatal(err)
	}

	page, err := listenForPage(&o)
	if err != nil {
		t.Fatal(err)
	}
	defer page.Close()

	cmd := New()
	cmd.SetErr(io.Discard)
	if o.letterPage, err = listenAndAnnounceLetterPage(cmd, &o); err != nil {
		t.Fatal(err)
	}
	defer o.letterPage.listener.Close()

	addresses := []string{page.Addr().String(), o.letterPage.listener.Addr().String()}
	o.onStarted = func(s *environment) {
		addresses = append(addresses, s.cluster.ListenAddrs()...)
		for _, a := range s.apps {
			for _, l := range a.Server().Listeners() {
				addresses = append(addresses, l.Addr)
			}
		}
	}

	outside := func(address string) bool { return address < "127.0.0.1:22000" || address > "127.0.0.1:22999" }
	if r := perform(t, o); !r.Match || len(addresses) != 10 || slices.ContainsFunc(addresses, outside) {
		t.Errorf("got %v and %+v, want 10 addresses in the range, and a match", addresses, r)
	}
}
