package tryout

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// A busy machine can hold up the reader. That is no sign of a buffer in the consumer.
func TestLateReaderKnowsThatItIsLate(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(w, "first")
	var printed time.Time
	readLines(r, func(line outputLine) {
		if printed.IsZero() {
			fmt.Fprintln(w, "second")
			printed = time.Now()
			w.Close()
		} else if line.notBefore.After(printed) && r.SetReadDeadline(time.Time{}) == nil {
			t.Errorf("the line counts as printed after %v, want no later than %v", line.notBefore, printed)
		}
	})
}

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
		test := &trial{book: new(book), stage: &stage{batch: 1}}
		var lines []keyLine
		for i := range 10 {
			id := fmt.Sprint("a-", i)
			test.book.entries = append(test.book.entries, &entry{Record: Record{ID: id}, settled: settled})
			lines = append(lines, keyLine{id: id, at: read, notBefore: c.emptyAt})
		}
		if got := test.keysComeInBlocks(lines); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
