package kafkaclient

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestCredentialCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		cache := &credentialCache[int32]{fetch: func(context.Context) (none credential[int32], err error) {
			n := requests.Add(1)
			switch n {
			case 1:
				<-t.Context().Done()
			case 4, 5:
				return none, errors.New("down")
			case 6:
				time.Sleep(2 * fetchWait)
			}
			return credential[int32]{value: n, renew: time.Now().Add(time.Hour), expires: time.Now().Add(2 * time.Hour)}, nil
		}}
		for _, step := range []struct {
			name    string
			after   time.Duration
			want    int32 // 0: an error
			refused bool
		}{
			{name: "the source hangs"},
			{name: "it answers the next request", want: 2},
			{name: "accepted credentials are kept", after: time.Minute, want: 2, refused: true},
			{name: "refusals do not flood the source", want: 2, refused: true},
			{name: "refused credentials are replaced", after: fetchWait, want: 3},
			{name: "valid ones outlast a failure", after: time.Hour, want: 3},
			{name: "expired ones do not", after: time.Hour},
			{name: "the source is slow"},
			{name: "its late answer counts", after: fetchWait + time.Second, want: 6},
		} {
			time.Sleep(step.after)
			got, err := cache.get(t.Context())
			if got != step.want || (err != nil) != (step.want == 0) {
				t.Fatalf("%s: %d, %v", step.name, got, err)
			}
			if err == nil && !step.refused {
				cache.confirm()
			}
		}
	})
}
