package spoolrequest

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestAbandonedRequestDoesNothing(t *testing.T) {
	dir := t.TempDir()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Delete.Send(ended, dir); err == nil || Delete.Take(dir) {
		t.Errorf("a request that nobody took was not withdrawn: %v", err)
	}
	path := filepath.Join(dir, string(Delete))
	os.WriteFile(path, nil, 0o600)
	if err := os.Chtimes(path, time.Time{}, time.Now().Add(-time.Minute)); err != nil || Delete.Take(dir) {
		t.Errorf("the request of a killed command counts: %v", err)
	}
}
