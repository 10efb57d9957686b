package ruleedit

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/rules"
)

func TestEveryEndedLimitIsRecorded(t *testing.T) {
	t.Parallel()
	for _, do := range []string{"{pause: true}", "{rate_per_member: 3}", "{fit_lock: true}", "{max_records: 5}",
		"{max_records: 5, ease: false}"} {
		file := must[*Document](t)(
			Parse([]byte("rules:\n  - {name: x, match: {group: g, type: fetch}, do: " + do + "}\n")))
		record := must[*Document](t)(WithEnded(nil, []*rules.Rule{file.Rule("x")}))
		if record == nil || !strings.Contains(string(record.Bytes), do) {
			t.Errorf("the record of ended rules lacks %s, want it there", do)
		}
	}
}
