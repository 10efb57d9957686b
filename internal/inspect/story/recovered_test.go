package story

import (
	"strings"
	"testing"
)

// The next run writes the last lines of a killed one, with numbers of its own. It may repeat some that the log has.
func TestRecoveredLines(t *testing.T) {
	for _, firstRecovered := range []int{2, 0} {
		d := new(diary)
		d.seq = 100
		d.got(1, "a", 1).said(2, "a", "release", accepted).got(3, "b", 2).said(4, "b", "accept", accepted)

		all := d.lines
		d.lines = all[:2:2]
		for _, line := range all[firstRecovered:] {
			d.lines = append(d.lines, strings.Replace(line, `"stream":{"id":"s/1","seq":10`,
				`"recovered_from":"s/1","stream":{"id":"s/2","seq":`, 1))
		}

		stories := Build(7, d.events(t), Log{})
		if got, want := short(stories[0]), "accepted: 1 to a release, 2 to b accept"; got != want {
			t.Errorf("story: got %s\nwant %s", got, want)
		}
	}
}
