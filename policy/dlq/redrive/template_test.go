package redrive

import (
	"strings"
	"testing"
)

func TestTemplate(t *testing.T) {
	t.Parallel()
	var cache templateCache
	for want, messages := range map[string][]string{
		"cannot parse payment <*>: unknown field vat_id": {"cannot parse payment 7: unknown field vat_id",
			"cannot parse payment 4711: unknown field vat_id", "cannot parse payment 8: unknown field vat_id"},
		"cannot parse payment x: unknown field vat_id": {"cannot parse payment x: unknown field vat_id"},
		"no order <*>": {"no order 3f2504e0-4f89-11d3-9a0c-0305e82c3301",
			"no order abcdefab-cdef-abcd-efab-cdefabcdefab", "no order ORD4711",
			"no order 01ARZ3NDEKTSV4RRFFQ69G5FAV", "no order deadbeef", "no order -12.50",
			"no order 2026-01-15T09:30:00.123+01:00", "no order 10.0.0.7:5432"},
		"order-<*> of <*> is late": {"order-1 of ann@example.com is late",
			"order-22 of b.c+d@mail.example.org is late"},
		"no customer cus_<*>":                 {"no customer cus_NffrFeUfNV2Hib", "no customer cus_NffrFeUfNVxHib"},
		`NullPointerException: "vat" is null`: {"NullPointerException:\n\t\"vat\" is null\n"},
		"":                                    {"", "\x00"},
		strings.Repeat("ü", 200) + "...":      {strings.Repeat("ü", 5000)},
	} {
		for _, message := range messages {
			if got := messageTemplate(message); got != want {
				t.Errorf("%q becomes %q, want %q", message, got, want)
			}
			if got := cache.templateOf(message); got != want {
				t.Errorf("%q becomes %q in the cache, want %q", message, got, want)
			}
		}
	}
}

func TestRowsAreLimited(t *testing.T) {
	t.Parallel()
	var s Summary
	for i := range 3 * maxRows {
		s.Add(Letter{Message: "no customer " + string(rune('一'+i))}, true)
	}
	if rows := s.Rows(); len(rows) != maxRows+1 || !rows[0].Mixed || rows[0].Letters != 2*maxRows {
		t.Errorf("got %d rows, the first %+v; want %d, the first mixed with %d dead letters",
			len(rows), rows[0], maxRows+1, 2*maxRows)
	}
}
