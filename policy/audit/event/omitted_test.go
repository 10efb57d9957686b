package event

import "testing"

func TestLetterWithPayloadIsPreferredToAnOmittedOne(t *testing.T) {
	full, omitted := DeadLetters{Payload: PayloadFull, Ranges: []Span{{}}}, DeadLetters{Payload: PayloadOmitted, Ranges: []Span{{}}}
	for _, letters := range [][]DeadLetters{{full, omitted}, {omitted, full}} {
		if got := (&Event{DeadLetters: letters}).DeadLetter(0); got.Payload != PayloadFull {
			t.Errorf("%+v of %+v", got, letters)
		}
	}
}
