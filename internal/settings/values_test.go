package settings

import (
	"testing"
	"time"
)

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"25s":   25 * time.Second,
		"2d":    48 * time.Hour,
		"1d12h": 36 * time.Hour,
		"1.5d":  36 * time.Hour,
		"0":     0,
		"300ms": 300 * time.Millisecond,
	} {
		if d, err := ParseDuration(text); err != nil || d != want {
			t.Errorf("ParseDuration(%q): got %v, %v, want %v", text, d, err, want)
		}
	}

	for _, text := range []string{"", "5", "d", "2d5", "-1s", "1d-1h", "1w", "106752d", "2d 5h"} {
		if d, err := ParseDuration(text); err == nil {
			t.Errorf("%q gave %v, want an error", text, d)
		}
	}

	for d, want := range map[time.Duration]string{
		time.Hour:        "1h",
		90 * time.Second: "1m30s",
		2 * time.Minute:  "2m",
		0:                "0s",
	} {
		if got := FormatDuration(d); got != want {
			t.Errorf("%v is written %s, want %s", d, got, want)
		}
	}
}

func TestSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0":       0,
		"65536":   65536,
		"64KiB":   64 << 10,
		"100 MiB": 100 << 20,
		"1GiB":    1 << 30,
	} {
		if s, err := ParseSize(text); err != nil || s != want {
			t.Errorf("ParseSize(%q): got %d, %v, want %d", text, s, err, want)
		}
	}

	for _, text := range []string{"", "1.5MiB", "MB", "5MB", "5kb", "5M", "5TiB", "-1", "9999999999GiB",
		"99999999999999999999"} {
		if s, err := ParseSize(text); err == nil {
			t.Errorf("%q gave %d, want an error", text, s)
		}
	}

	for s, want := range map[int64]string{100 << 20: "100MiB", 1500: "1500", 2 << 30: "2GiB", 0: "0"} {
		if got := FormatSize(s); got != want {
			t.Errorf("%d is written %s, want %s", s, got, want)
		}
	}
}
