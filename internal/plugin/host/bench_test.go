package host

import (
	"slices"
	"testing"
	"time"
)

// BenchmarkDecisionBesideBareCall compares a decision with go-plugin's health check, which is a gRPC call to the same
// process without any code of ackproxy. After a pause, both must first wake the threads of two processes.
func BenchmarkDecisionBesideBareCall(b *testing.B) {
	p := start(b, spec(b, "sdk", &tried{Budget: time.Minute}))
	req := request("billing")
	calls := map[string]func() error{
		"bare": func() error { return p.session.Load().checkHealth(b.Context()) },
		"decision": func() error {
			_, err := p.Decide(b.Context(), req)
			return err
		},
	}

	for _, pause := range []time.Duration{0, 10 * time.Millisecond} {
		b.Run("pause="+pause.String(), func(b *testing.B) {
			times := map[string][]time.Duration{}
			for b.Loop() {
				for name, call := range calls {
					time.Sleep(pause)
					startedAt := time.Now()
					if err := call(); err != nil {
						b.Fatal(err)
					}
					times[name] = append(times[name], time.Since(startedAt))
				}
			}

			for name, all := range times {
				slices.Sort(all)
				b.ReportMetric(float64(all[len(all)/2].Microseconds()), "µs/"+name)
			}
		})
	}
}
