package dlq

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// If a chain allows less time than the policy's budget, time remains for the spool, and for the verdict to arrive.
func TestTimesFitTheChain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		chain, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()

		w := &writeJob{}
		producing, end := w.startRequestTimers(chain, 10*time.Second, unlimitedTimeout)
		defer end()

		began := time.Now()
		<-producing.Done()
		if took := time.Since(began); took != time.Second {
			t.Errorf("producing ends after %v, want half of the chain's 2s", took)
		}

		<-w.decisionCtx.Done()
		if took, want := time.Since(began), 2*time.Second-verdictMargin; took != want {
			t.Errorf("the work ends after %v, want %v", took, want)
		}
	})
}
