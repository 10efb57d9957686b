package event

import "testing"

func TestLetterWithPayloadIsPreferredToAnOmittedOne(t *testing.T) {
	full, omitted := DeadLetters{Payload: PayloadFull, Ranges: []Span{{}}},
		DeadLetters{Payload: PayloadOmitted, Ranges: []Span{{}}}
	for _, letters := range [][]DeadLetters{{full, omitted}, {omitted, full}} {
		if got := (&Event{DeadLetters: letters}).DeadLetter(0); got.Payload != PayloadFull {
			t.Errorf("DeadLetter chose %+v of %+v, want the one with a full payload", got, letters)
		}
	}
}
