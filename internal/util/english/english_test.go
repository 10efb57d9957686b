package english

import "testing"

func TestCount(t *testing.T) {
	t.Parallel()
	for want, got := range map[string]string{
		"0 keys":           Count(0, "key"),
		"1 proxy":          Count(1, "proxy"),
		"2 proxies":        Count(2, "proxy"),
		"1200 batches":     Count(1200, "batch"),
		"1,200 deliveries": GroupedCount(1200, "delivery"),
		"-100,000 records": GroupedCount(-100_000, "record"),
	} {
		if got != want {
			t.Errorf("number with its noun: got %q, want %q", got, want)
		}
	}
}
