package findings

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestBlocked(t *testing.T) {
	const blocked = "blocked orders/0/0 pod-a"
	backlog := func(start, lag int64) ledger.ExternalFacts {
		told := &sharelag.Group{
			Partitions: []sharelag.Partition{{Topic: "orders", TopicID: TopicID("orders"), Start: start, Lag: &lag}},
		}
		return ledger.ExternalFacts{Brokers: &sharelag.Snapshot{Groups: map[string]*sharelag.Group{"billing": told}}}
	}

	// In each case, pod-a renews offset 0 from time 0 until the log ends. The lock is 10 s.
	for _, c := range []struct {
		name    string
		end     float64
		others  func(w *traffic, b Consumer)
		outside ledger.ExternalFacts
		want    string
	}{
		{"the window has filled", 60, func(w *traffic, b Consumer) {
			w.work(b, 0, 20, 1, 10, 0)
		}, ledger.ExternalFacts{}, blocked},
		{"not for long yet", 35, func(w *traffic, b Consumer) {
			w.work(b, 0, 20, 1, 10, 0)
		}, ledger.ExternalFacts{}, ""},
		{"the partition goes on", 600, func(w *traffic, b Consumer) {
			w.work(b, 0, 600, 5, 1, 0)
		}, ledger.ExternalFacts{}, ""},
		{"only redeliveries go on", 60, func(w *traffic, b Consumer) {
			w.work(b, 0, 20, 1, 10, 0)
			b.Deliver(55, w.next, w.next, 2).Ack(56, "accept")
		}, ledger.ExternalFacts{}, blocked},
		{"the last record", 60, func(*traffic, Consumer) {}, ledger.ExternalFacts{}, ""},
		{"the last record, for very long", 120, func(*traffic, Consumer) {}, ledger.ExternalFacts{}, blocked},
		{"the broker says that nothing waits", 600, func(w *traffic, b Consumer) {
			w.work(b, 0, 20, 1, 10, 0)
		}, backlog(0, 1), ""},
		{"the broker says that it is settled", 600, func(*traffic, Consumer) {}, backlog(1, 500), ""},
		{"the broker says that records wait", 45, func(w *traffic, b Consumer) {
			w.work(b, 0, 20, 1, 10, 0)
		}, backlog(0, 501), blocked},
		{"another member gets none of them", 35, func(w *traffic, b Consumer) {
			w.work(b, 0, 1, 1, 10, 0)
		}, backlog(0, 501), blocked},
		{"the only member is busy", 90, func(*traffic, Consumer) {}, backlog(0, 501), ""},
		{"the lag is some acknowledgements behind", 600, func(w *traffic, b Consumer) {
			w.work(b, 0, 2, 1, 10, 0)
		}, backlog(0, 16), ""},
		{"a long job after a few records", 90, func(w *traffic, b Consumer) {
			w.work(b, 0, 2, 1, 10, 0)
		}, ledger.ExternalFacts{}, ""},
		{"all partitions are quiet", 50, func(w *traffic, b Consumer) {
			w.work(b, 0, 5, 1, 30, 0)
			b.Partition = 1
			w.work(b, 0, 5, 1, 10, 0)
		}, ledger.ExternalFacts{}, ""},
		{"other partitions go on", 50, func(w *traffic, b Consumer) {
			w.work(b, 0, 5, 1, 30, 0)
			b.Partition = 1
			w.work(b, 0, 50, 1, 10, 0)
		}, ledger.ExternalFacts{}, blocked},
		{"jobs take that long", 200, func(w *traffic, b Consumer) {
			d := w.deliver(b, 1, 1)
			d.Renew(150)
			d.Ack(151, "accept")
		}, backlog(0, 501), ""},
		{"its proxy has long been silent", 60, func(w *traffic, b Consumer) { w.work(b, 0, 20, 1, 10, 0) },
			ledger.ExternalFacts{
				Now:    Time(600),
				Silent: map[string]time.Time{"pod-a/1": Time(60)},
			}, "log_incomplete pod-a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var l Log
			w := newTraffic(1)
			w.deliver(l.Member("pod-a"), 0, 1).Renew(c.end)
			c.others(w, l.Member("pod-b"))
			r := expect(t, &l, ledger.Options{}, c.outside, c.want)

			if c.want != blocked || t.Failed() {
				return
			}

			f := r.Findings[0]
			asked := c.outside.Brokers != nil
			if !f.Since.Equal(Time(0)) || f.AgeMs != int64(c.end*1000) || (f.Basis == Seen) != asked ||
				(f.Records == 500) != asked {
				t.Errorf("finding: got %+v, want a start at 0 s, an age of %v s, and 500 seen records only with brokers (%v)",
					f, c.end, asked)
			}
		})
	}
}

func TestBlockedSinceBeforeTheLog(t *testing.T) {
	var l Log
	l.Member("pod-a").Deliver(0, 0, 0, 1).Renew(1200)
	lines := l.Lines()
	for name, a := range map[string]*Analyzer{
		"cut":    read(t, New(ledger.Options{}), lines[len(lines)-5:]),
		"since":  read(t, New(ledger.Options{Since: Time(1100)}), lines),
		"window": read(t, New(ledger.Options{Window: time.Minute}), lines),
	} {
		r := a.Snapshot(ledger.ExternalFacts{})
		if brief(r) != "blocked orders/0/0 pod-a" || r.Findings[0].AgeMs != 1200_000 ||
			!r.Members[0].HeldSince.Equal(Time(0)) {
			t.Errorf("%s: got %+v, want orders/0/0 blocked on pod-a for 1200 s, since 0 s", name, r)
		}
	}
}

func TestBlockedUntilTheConsumersStop(t *testing.T) {
	var l Log
	w := newTraffic(1)
	d := w.deliver(l.Member("pod-a"), 0, 1)
	w.work(l.Member("pod-b"), 0, 20, 1, 10, 0)
	d.Renew(600)
	d.Lapse(601, "session_closed")
	l.Control("pod-a", 602, `"kind":"stop"`)

	if r := expect(t, &l, ledger.Options{}, ledger.ExternalFacts{},
		"blocked orders/0/0 pod-a"); r.Topics[0].Held != 0 || !r.Members[0].Gone {
		t.Errorf("report: got %+v, want no held records and the member gone", r)
	}

	expect(t, &l, ledger.Options{Window: time.Hour}, ledger.ExternalFacts{}, "")
	l.Member("pod-b").Deliver(603, 0, 0, 2).Ack(604, "accept")
	expect(t, &l, ledger.Options{}, ledger.ExternalFacts{}, "")
}

func TestLongJobThatHasFinished(t *testing.T) {
	var l Log
	w := newTraffic(1)
	d := w.deliver(l.Member("pod-a"), 0, 1)
	w.work(l.Member("pod-b"), 0, 20, 1, 10, 0)
	d.Renew(600)
	d.Ack(601, "accept")
	expect(t, &l, ledger.Options{}, ledger.ExternalFacts{}, "")
	expect(t, &l, ledger.Options{Until: Time(300)}, ledger.ExternalFacts{}, "blocked orders/0/0 pod-a")
}

// late adds a batch that outlasts the lock. With a time of 0, it is never acknowledged.
func (t *traffic) late(m Consumer, at float64, size int, takes float64) {
	d := t.deliver(m, at, size)
	d.Expire()
	if takes > 0 {
		d.Ack(at+takes, "accept", Refused)
	}
}

func threePods(l *Log) []Consumer {
	return []Consumer{l.Member("pod-a"), l.Member("pod-b"), l.Member("pod-c")}
}

func (t *traffic) all(pods []Consumer, releases float64) {
	for _, m := range pods {
		t.work(m, 0, 300, 5, 10, releases)
	}
}

var peerCases = []struct {
	name  string
	write func(w *traffic, pods []Consumer)
	want  string
}{
	{"all alike", func(w *traffic, pods []Consumer) { w.all(pods, 0.2) }, ""},
	{"one releases", func(w *traffic, pods []Consumer) {
		w.all(pods[1:], 0.05)
		w.all(pods[:1], 0.25)
	}, "outlier pod-a/worker"},
	{"one releases, in a few large batches", func(w *traffic, pods []Consumer) {
		w.work(pods[0], 0, 40, 5, 100, 0.25)
		w.work(pods[1], 0, 40, 5, 100, 0.03)
	}, "outlier pod-a/worker"},
	{"one releases a little more", func(w *traffic, pods []Consumer) {
		w.all(pods[1:], 0.05)
		w.all(pods[:1], 0.08)
	}, ""},
	{"uneven load", func(w *traffic, pods []Consumer) {
		w.work(pods[0], 0, 300, 1, 30, 0.1)
		w.work(pods[1], 0, 300, 40, 1, 0.1)
		w.work(pods[2], 0, 300, 10, 3, 0.1)
	}, ""},
	{"whole batches fail", func(w *traffic, pods []Consumer) {
		for i := range 60 {
			w.work(pods[i%3], float64(i), float64(i+1), 1, 100, float64(w.rng.IntN(8)/7))
		}
	}, ""},
	{"runs of bad records", func(w *traffic, pods []Consumer) {
		bad := int64(0) // offset up to which records are bad
		for i := range 90 {
			d := w.deliver(pods[w.rng.IntN(3)], float64(i), 20)
			if w.rng.IntN(15) == 0 {
				bad = d.First + w.rng.Int64N(50)
			}
			d.AckEach(float64(i)+0.1, func(offset int64) string {
				return map[bool]string{true: "release", false: "accept"}[offset < bad]
			})
		}
	}, ""},
	{"small sample", func(w *traffic, pods []Consumer) {
		w.all(pods[1:], 0)
		w.work(pods[0], 0, 10, 5, 50, 1)
	}, ""},
	{"an outage while one did most of the work", func(w *traffic, pods []Consumer) {
		w.all(pods[1:], 0)
		w.work(pods[0], 300, 400, 1, 10, 0.9)
		w.work(pods[1], 300, 400, 20, 10, 0.9)
	}, "failing"},
	{"an outage after a deploy", func(w *traffic, pods []Consumer) {
		w.work(pods[0], 0, 300, 5, 10, 0)
		w.work(pods[1], 400, 700, 5, 10, 0.5)
	}, "failing"},
	{"one has another topic", func(w *traffic, pods []Consumer) {
		w.all(pods, 0)
		pods[0].Topic = "retries"
		w.all(pods[:1], 0.6)
	}, ""},
	{"a poison record", func(w *traffic, pods []Consumer) {
		for _, m := range pods {
			w.work(m, 0, 20, 1, 1, 0)
		}
		d := untilLast(pods[0], w.next, w.next)
		d.Ack(6, "release", Accepted, d.Letters())
	}, ""},
	{"two of five", func(w *traffic, pods []Consumer) {
		w.all(append(pods[2:], pods[0].Log.Member("pod-d"), pods[0].Log.Member("pod-e")), 0.01)
		w.work(pods[0], 0, 300, 1, 10, 0.9)
		w.all(pods[1:2], 0.3)
	}, "outlier pod-a/worker; outlier pod-b/worker"},
	{"member ids and client ids change", func(w *traffic, pods []Consumer) {
		w.all(pods[1:], 0.02)
		for i := range 30 {
			pods[0].ID = fmt.Sprint("member-", i)
			pods[0].Client = fmt.Sprint("worker-", i)
			w.work(pods[0], float64(10*i), float64(10*i+10), 5, 10, 0.4)
		}
	}, "outlier pod-a/"},
	{"a client behind a gateway", func(w *traffic, pods []Consumer) {
		for i := range pods {
			pods[i].Proxy = "gateway"
			pods[i].Client = fmt.Sprint("client-", i)
		}
		w.all(pods[1:], 0.02)
		w.all(pods[:1], 0.4)
	}, "outlier gateway/client-0"},
	{"a host behind a gateway", func(w *traffic, pods []Consumer) {
		for i := range pods {
			pods[i].Proxy = "gateway"
			pods[i].Host = fmt.Sprint("10.0.0.", i)
		}
		w.all(pods[1:], 0.02)
		w.all(pods[:1], 0.4)
	}, "outlier gateway/worker"},
	{"one hangs, and comes back with new ids", func(w *traffic, pods []Consumer) {
		w.all(pods[1:], 0)
		for i := range 5 {
			pods[0].ID = fmt.Sprint("member-", i)
			w.late(pods[0], float64(60*i), 10, 0)
		}
	}, "outlier pod-a/worker"},
	{"one hangs once", func(w *traffic, pods []Consumer) {
		w.all(pods, 0)
		w.late(pods[0], 101, 10, 0)
	}, ""},
	{"one is slow", func(w *traffic, pods []Consumer) {
		w.all(pods[1:], 0)
		for i := range 10 {
			w.late(pods[0], float64(20*i), 10, 15)
		}
	}, "outlier pod-a/worker"},
	{"one takes larger batches", func(w *traffic, pods []Consumer) {
		w.all(pods[1:], 0)
		for i := range 10 {
			w.late(pods[0], float64(20*i), 3000, 15)
		}
	}, "lock_too_short"},
	{"one hangs, and records pile up for it", func(w *traffic, pods []Consumer) {
		w.all(pods[1:], 0)
		for i := range 5 {
			w.late(pods[0], float64(60*i), 500, 0)
		}
		w.work(pods[0], 295, 300, 5, 1, 0)
	}, "outlier pod-a/worker"},
	{"one fails at once, and so gets nearly all records", func(w *traffic, pods []Consumer) {
		w.all(pods[1:], 0)
		w.work(pods[0], 0, 300, 1, 100, 1)
	}, "outlier pod-a/worker"},
	{"one large batch fails, and a few records", func(w *traffic, pods []Consumer) {
		w.all(pods, 0.01)
		w.work(pods[0], 100, 101, 1, 500, 1)
	}, ""},
	{"whole batches of any size fail", func(w *traffic, pods []Consumer) {
		for i := range 90 {
			w.work(pods[i%3], float64(i), float64(i+1), 1, 1<<w.rng.IntN(9), float64(w.rng.IntN(6)/5))
		}
	}, ""},
	{"all are slow at times", func(w *traffic, pods []Consumer) {
		w.all(pods, 0)
		for i := range 12 {
			w.late(pods[i%3], float64(20*i), 10, 15)
		}
	}, "lock_too_short"},
	{"the only one is slow", func(w *traffic, pods []Consumer) {
		for i := range 3 {
			w.late(pods[0], float64(15*i), 10, 15)
		}
	}, "lock_too_short"},
	{"all stall once", func(w *traffic, pods []Consumer) {
		for _, m := range pods {
			w.work(m, 0, 20, 5, 10, 0)
			w.late(m, 21, 10, 15)
		}
	}, ""},
	{"each freezes once", func(w *traffic, pods []Consumer) {
		w.all(pods, 0)
		for i, m := range pods {
			w.late(m, float64(100*i), 10, 15)
		}
	}, ""},
}

func TestPeers(t *testing.T) {
	for _, c := range peerCases {
		t.Run(c.name, func(t *testing.T) {
			for seed := range seedCount(1) {
				var l Log
				c.write(newTraffic(seed), threePods(&l))
				if seed == 0 {
					expect(t, &l, ledger.Options{}, ledger.ExternalFacts{}, c.want)
				} else if got := brief(read(t, New(ledger.Options{}), l.Lines()).
					Snapshot(ledger.ExternalFacts{})); got != c.want {
					t.Errorf("findings for seed %d: got %q, want %q", seed, got, c.want)
				}
			}
		})
	}
}

func TestOutlierSince(t *testing.T) {
	for _, began := range []float64{0, 600, 1700} {
		var l Log
		w, pods := newTraffic(1), threePods(&l)
		w.work(pods[0], 0, began, 4, 10, 0.02)
		w.work(pods[0], began, 1800, 4, 10, 0.5)
		w.work(pods[1], 0, 1800, 4, 10, 0.02)
		r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{})
		if brief(r) != "outlier pod-a/worker" || r.Findings[0].Since.Sub(Time(began)).Abs() > 20*time.Second {
			t.Errorf("fault from %v s: got %+v, want the outlier pod-a/worker within 20 s of that", began, r.Findings)
		}
	}
}

func TestSlowMemberGetsItsOwnRedeliveries(t *testing.T) {
	for verdict, want := range map[string]string{
		Accepted:     "lock_too_short; repeated [late_ack:30]",
		Refused:      "lock_too_short; repeated [late_ack:30]",
		Unauthorized: "repeated [lock_expired:30]",
	} {
		var l Log
		w, m := newTraffic(1), l.Member("pod-a")
		for at := 0.0; at < 90; at += 30 {
			d := w.deliver(m, at, 10)
			d.Lapse(at+10, "redelivered")
			m.Deliver(at+10, d.First, d.Last, 2).Ack(at+14, "accept")
			m.Claim(at+28, d.First, d.Last, "accept", verdict)
		}

		r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{})
		if brief(r) != want || verdict != Unauthorized &&
			(r.Topics[0].Hold.MaxMs != 14000 || r.Topics[0].Late != 30 || r.Topics[0].Accepted != 30) {
			t.Errorf("got %q with %+v, want %q and, if authorized, a longest hold of 14 s, 30 late and 30 accepted",
				brief(r), r.Topics, want)
		}
	}
}

func TestEnoughLock(t *testing.T) {
	for size, want := range map[int]string{
		100: "a lock duration of 30 s or batches of at most 34 records would",
		1:   "a lock duration of 30 s would",
	} {
		var l Log
		w := newTraffic(1)
		for i, takes := range []float64{13, 24, 17} {
			w.late(l.Member("pod-a"), float64(30*i), size, takes)
		}
		r := expect(t, &l, ledger.Options{}, ledger.ExternalFacts{}, "lock_too_short")
		if !strings.Contains(r.Findings[0].Text, want) || r.Topics[0].Hold.P50Ms != 17000 ||
			r.Topics[0].Late != int64(3*size) {
			t.Errorf("report: got %+v, want %q, a median hold of 17 s and %d late", r, want, 3*size)
		}
	}
}

func TestLogIncomplete(t *testing.T) {
	for _, c := range []struct {
		name    string
		write   func(l *Log)
		options ledger.Options
		want    string
	}{
		{"an idle proxy", func(*Log) {}, ledger.Options{}, ""},
		{"a stop", func(l *Log) { l.Control("pod-a", 20, `"kind":"stop"`) }, ledger.Options{}, ""},
		{"a gap", func(l *Log) {
			l.Control("pod-a", 20, `"kind":"gap","lost":{"share.ack":3}`)
		}, ledger.Options{}, "log_incomplete pod-a"},
		{"a gap of another group", func(l *Log) {
			l.Control("pod-a", 20, `"kind":"gap","groups":["shipping"]`)
		}, ledger.Options{Group: "billing"}, ""},
		{"a gap of an invented group", func(l *Log) {
			l.Control("pod-a", 20, `"kind":"gap","groups":["invented"]`)
		}, ledger.Options{}, ""},
		{"a gap of the group", func(l *Log) {
			l.Control("pod-a", 20, `"kind":"gap","groups":["invented","billing"]`)
		}, ledger.Options{}, "log_incomplete pod-a"},
		{"a gap before the period", func(l *Log) {
			l.Control("pod-a", 20, `"kind":"gap","from":"2026-01-15T09:00:18Z","to":"2026-01-15T09:00:19Z"`)
		}, ledger.Options{Since: Time(30)}, ""},
		{"a kill", func(l *Log) {
			l.Control("pod-a", 20, `"kind":"start","previous":[{"ended":"cut_off","stream":"pod-a/0"}]`)
		}, ledger.Options{}, "log_incomplete pod-a"},
		{"a log without deliveries", func(l *Log) {
			l.Member("pod-c").Line("share.ack", 20,
				`"ack":{"asked":[{"first":0,"last":1,"type":"reject"}],"forwarded":"same"},`+Accepted)
		}, ledger.Options{}, "log_incomplete pod-c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var l Log
			w := newTraffic(1)
			w.work(l.Member("pod-a"), 0, 10, 5, 1, 0)
			w.work(l.Member("pod-b"), 0, 3600, 600, 1, 0)
			c.write(&l)
			expect(t, &l, c.options, ledger.ExternalFacts{}, c.want)
		})
	}
}

// Lines at the end of a run leave no hole. Only the next run reports them, to all its sinks.
func TestLinesThatASinkLostAtTheEnd(t *testing.T) {
	var l Log
	newTraffic(1).work(l.Member("pod-a"), 0, 100, 5, 1, 0)
	lines := l.Lines()

	last, err := story.Parse([]byte(lines[len(lines)-1]))
	if err != nil {
		t.Fatal(err)
	}

	gap := fmt.Sprintf(`{"v":1,"type":"audit.control","stream":{"id":"pod-a/next","seq":2},"time":{"event":"2026-01-15T09:01:41Z"},`+
		`"control":{"kind":"gap","reason":"sink_error","sink":"std\u001bout","first_seq":%d,"last_seq":%d,"lost":{"share.ack":10},`+
		`"from":"2026-01-15T09:01:15Z","to":"2026-01-15T09:01:40Z"},"recovered_from":%q}`, last.Stream.Seq-9,
		last.Stream.Seq, last.Stream.ID)

	r := read(t, New(ledger.Options{}), append(slices.Clone(lines[:len(lines)-10]), gap)).
		Snapshot(ledger.ExternalFacts{})
	if !strings.Contains(fmt.Sprint(r.Findings), `10 events, which the sink "std\x1bout" did not take`) {
		t.Errorf("findings for the sink that lost events: got %+v, want its 10 events named", r.Findings)
	}
	if r := read(t, New(ledger.Options{}), append(lines, gap)).Snapshot(ledger.ExternalFacts{}); len(r.Findings) > 0 {
		t.Errorf("findings for another sink: got %+v, want none", r.Findings)
	}
}

func TestMissingFile(t *testing.T) {
	var l Log
	newTraffic(1).work(l.Member("pod-a"), 0, 100, 5, 1, 0)
	lines := l.Lines()
	lines = append(lines[:10:10], lines[20:]...)
	r := read(t, New(ledger.Options{}), lines).Snapshot(ledger.ExternalFacts{})
	if brief(r) != "unseen; log_incomplete pod-a" || !strings.Contains(r.Findings[1].Text, "10 events") {
		t.Errorf("findings: got %+v, want unseen, and log_incomplete for 10 lines of pod-a", r.Findings)
	}
	if r := read(t, New(ledger.Options{Since: Time(80)}), lines).Snapshot(ledger.ExternalFacts{}); len(r.Findings) > 0 {
		t.Errorf("findings after the hole: got %+v, want none", r.Findings)
	}
}
