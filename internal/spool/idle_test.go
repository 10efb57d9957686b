package spool

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestEmptyDirectoriesAreRemoved(t *testing.T) {
	t.Parallel()
	dir, now := t.TempDir(), time.Now()
	s := open(t, dir, Options{Now: func() time.Time { return now }, Notify: func(text string) { t.Error(text) }})
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}

	delivered := queue(t, s, "delivered")
	must(delivered.Append(t.Context(), []byte("first")), queue(t, s, "waiting").Append(t.Context(), []byte("waits")))
	must(os.WriteFile(filepath.Join(queue(t, s, "damaged").dir, "1"+damagedExtension), nil, fileMode))
	entries, err := delivered.Next(100)
	must(err, delivered.Done(entries))

	for range 3 {
		must(s.Repair())
		now = now.Add(idleDirTimeout)
	}

	if names, _ := listQueueNames(dir); fmt.Sprint(names) != "[damaged waiting]" {
		t.Errorf("queues: got %v, want [damaged waiting]", names)
	}

	must(delivered.Append(t.Context(), []byte("second")), s.Close())
	entries, err = queue(t, open(t, dir, Options{}), "delivered").Next(100)
	if err != nil || len(entries) != 1 || string(entries[0].Data) != "second" {
		t.Errorf("entries after reopening: got %v, %v; want only second", entries, err)
	}
}
