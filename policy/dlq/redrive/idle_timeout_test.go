package redrive

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestCountLastsWhileLettersArrive(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = 5 * time.Second
		began := time.Now()
		err := runUntilIdle(t.Context(), timeout, func(ctx context.Context, onProgress func()) error {
			for range 30 {
				time.Sleep(4 * time.Second)
				if ctx.Err() != nil {
					return ctx.Err()
				}
				onProgress()
			}
			<-ctx.Done()
			return ctx.Err()
		})

		if took, want := time.Since(began), 2*time.Minute+timeout; !errors.Is(err, errIdle) || took != want {
			t.Errorf("got %v after %v, want errIdle after %v", err, took, want)
		}
	})
}
