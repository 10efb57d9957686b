package memory

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// TestRoom: those that wait get memory in order, and never more than there is.
func TestRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(10)
		first, err := r.Take(t.Context(), 8)
		if err != nil || first != 8 {
			t.Fatalf("Take(8): got %d, %v; want 8", first, err)
		}

		gone, cancel := context.WithCancel(t.Context())
		go func() {
			if _, err := r.Take(gone, 5); err == nil {
				t.Error("Take succeeded beyond the budget, want an error")
			}
		}()

		synctest.Wait()
		took := int64(0)
		go func() { // it needs little, but still has to wait for its turn
			if took, err = r.Take(t.Context(), 1); err != nil {
				t.Error(err)
			}
		}()

		if synctest.Wait(); took > 0 {
			t.Error("a later waiter got memory before an earlier one")
		}

		cancel()
		if synctest.Wait(); took != 1 || r.Used() != 9 {
			t.Errorf("after the first waiter left: got %d taken and %d used, want 1 and 9", took, r.Used())
		}

		r.Give(first)
		short, done := context.WithTimeout(t.Context(), time.Millisecond)
		defer done()

		if n, err := r.Take(short, 1000); err == nil {
			t.Errorf("Take(1000) returned %d while a byte is in use, want an error", n)
		}
	})
}

// TestHold: the memory is returned once, when the last user has finished.
func TestHold(t *testing.T) {
	r := New(10)
	var h Hold
	if !h.Try(r, 4) || r.Used() != 4 {
		t.Fatalf("after Try(4): got %d used, want success and 4", r.Used())
	}

	h.Use()
	if h.End(); r.Used() != 4 {
		t.Errorf("with one user left: got %d used, want 4", r.Used())
	}
	if h.End(); r.Used() != 0 {
		t.Errorf("with no user left: got %d used, want 0", r.Used())
	}

	var none Hold
	none.Use()
	none.End()
	r.Add(12)
	gone, cancel := context.WithCancel(t.Context())
	cancel()

	if err := h.Take(gone, r, 1); !errors.Is(err, context.Canceled) || h.Try(r, 0) {
		t.Errorf("exhausted budget: got %v, want context.Canceled from Take and false from Try", err)
	}

	r.Give(12)
	if err := h.Take(t.Context(), r, 99); err != nil || r.Used() != 10 {
		t.Errorf("after Take(99): got %d used, %v; want 10", r.Used(), err)
	}
}
