package spool

import "testing"

// BenchmarkAppend writes one entry at a time, so each pays for a sync and for the checks of the files.
func BenchmarkAppend(b *testing.B) {
	s, err := Open(b.TempDir(), Options{MaxBytes: 1 << 40})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()

	q, err := s.Queue("q")
	if err != nil {
		b.Fatal(err)
	}

	entry := make([]byte, 1024)
	for b.Loop() {
		if err := q.Append(b.Context(), entry); err != nil {
			b.Fatal(err)
		}
	}
}
