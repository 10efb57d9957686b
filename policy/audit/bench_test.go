package audit

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/policy"
)

func benchOutcome(b *testing.B) *policy.Outcome {
	o := share(b, orders(4, batch(1040, 1047, 1)))
	o.Request.Frame = make([]byte, 120)
	return answered(o, row(ordersID, 4, 0))
}

// BenchmarkObserve measures Observe on the connection's goroutine, while a file sink writes the events.
func BenchmarkObserve(b *testing.B) {
	a := benchAuditor(b, Sink{Type: File, Path: filepath.Join(b.TempDir(), "audit.log")})
	o := benchOutcome(b)
	b.ReportAllocs()

	for i := range b.N {
		if i%1000 == 999 { // well below the limit of the queue
			b.StopTimer()
			settle(b, a)
			b.StartTimer()
		}
		a.Observe(o)
	}
	b.ReportMetric(float64(a.Stats().Dropped), "dropped")
}

// BenchmarkDelivered measures Delivered in the same way.
func BenchmarkDelivered(b *testing.B) {
	a := benchAuditor(b, Sink{Type: File, Path: filepath.Join(b.TempDir(), "audit.log")})
	d := delivery(acquired(1040, 1047, 1))
	b.ReportAllocs()
	for i := range b.N {
		if i%1000 == 999 {
			b.StopTimer()
			settle(b, a)
			b.StartTimer()
		}
		a.Delivered(&d)
	}
}

// BenchmarkDrain measures the whole way from the intent to the file, as fast as possible.
func BenchmarkDrain(b *testing.B) {
	a := benchAuditor(b, Sink{Type: File, Path: filepath.Join(b.TempDir(), "audit.log")})
	o := benchOutcome(b)
	b.ReportAllocs()

	for i := range b.N {
		if i%1000 == 999 {
			settle(b, a)
		}
		a.Intend(o)
		a.Observe(o)
	}

	settle(b, a)
	b.ReportMetric(float64(a.Stats().Dropped), "dropped")
}

// BenchmarkFile50k writes 50,000 acknowledgements a second to a file. No event may be dropped.
func BenchmarkFile50k(b *testing.B) { file50k(b, func(*Auditor) {}) }

// BenchmarkFile50kLeases does the same with a delivery for each acknowledgement.
func BenchmarkFile50kLeases(b *testing.B) {
	d := delivery(acquired(1040, 1047, 1))
	file50k(b, func(a *Auditor) { a.Delivered(&d) })
}

func file50k(b *testing.B, before func(*Auditor)) {
	a := benchAuditor(b, Sink{Type: File, Path: filepath.Join(b.TempDir(), "audit.log")})
	o := benchOutcome(b)
	begin, n := time.Now(), 0
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	b.ReportAllocs()
	for range b.N {
		for n%50 == 0 && time.Since(begin) < time.Duration(n)*20*time.Microsecond {
			<-tick.C
		}
		before(a)
		a.Observe(o)
		n++
	}

	b.ReportMetric(float64(n)/time.Since(begin).Seconds(), "events/s")
	if n := a.Stats().Dropped; n > 0 {
		b.Errorf("dropped events: got %d, want 0", n)
	}
}

func benchAuditor(b *testing.B, sinks ...Sink) *Auditor {
	a, err := New(Config{
		Sinks:      sinks,
		StateDir:   b.TempDir(),
		Digest:     Digest{Every: time.Minute},
		TopicName:  topicName,
		Instance:   "orders-7d9f",
		Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		b.Fatal(err)
	}

	b.Cleanup(func() { stop(b, a) })
	return a
}
