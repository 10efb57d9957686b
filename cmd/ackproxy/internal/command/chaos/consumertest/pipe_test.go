package consumertest

import (
	"fmt"
	"testing"
	"time"
)

func TestKeysComeInBlocks(t *testing.T) {
	settled := time.Now()
	read := settled.Add(time.Second)
	for name, c := range map[string]struct {
		emptyAt time.Time
		want    bool
	}{
		"the consumer is late": {read, true},
		"the reader is late":   {settled, false},
	} {
		test := &trial{tracker: new(recordTracker), cluster: &testCluster{batchSize: 1}}
		var lines []keyLine
		for i := range 10 {
			id := fmt.Sprint("a-", i)
			test.tracker.entries = append(test.tracker.entries,
				&recordState{Record: Record{ID: id}, settledAt: settled})
			lines = append(lines, keyLine{id: id, at: read, notBefore: c.emptyAt})
		}
		if got := test.keysComeInBlocks(lines); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
