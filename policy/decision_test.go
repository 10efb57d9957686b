package policy

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestCode(t *testing.T) {
	forwarded := Piece{Asked: Accept, Forwarded: Accept}
	changed := Piece{Asked: Accept, Forwarded: Release}
	withheld := func(code int16) Piece { return Piece{Withheld: true, ErrorCode: code} }
	for _, tc := range []struct {
		name   string
		pieces []Piece
		code   int16
		edited bool
	}{
		{"malformed", nil, 0, false},
		{"forwarded", []Piece{forwarded}, 0, false},
		{"changed", []Piece{forwarded, changed}, 0, true},
		{"all withheld", []Piece{withheld(42), withheld(42)}, 42, true},
		{"part withheld", []Piece{withheld(42), forwarded}, 42, true},
		{"all withheld, retriable", []Piece{withheld(56), withheld(56)}, 56, true},
		{"part withheld, retriable", []Piece{withheld(56), changed}, 121, true},
		{"mixed", []Piece{withheld(42), withheld(29)}, 121, true},
		{"mixed, retriable", []Piece{withheld(56), withheld(121)}, 121, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := Decided{Pieces: tc.pieces}
			if d.Code() != tc.code || d.Edited() != tc.edited {
				t.Errorf("partition: got code %d, edited %v; want %d, %v", d.Code(), d.Edited(), tc.code, tc.edited)
			}
			whole := Decision{Partitions: []Decided{{Pieces: []Piece{forwarded}}, d}}
			if whole.Edited() != tc.edited || whole.Answers() != (tc.code != 0) {
				t.Errorf("decision: got Edited %v, Answers %v; want %v, %v",
					whole.Edited(), whole.Answers(), tc.edited, tc.code != 0)
			}
		})
	}

	if d := (Decision{Replies: []ReplyEdit{{TopLevel: true, ErrorCode: 30}}}); d.Edited() || !d.Answers() {
		t.Errorf("with a reply edit: got Edited %v, Answers %v; want false, true", d.Edited(), d.Answers())
	}
}

// TestRetriable compares the list with franz-go. Java has three more codes.
func TestRetriable(t *testing.T) {
	java := map[int16]bool{51: true, 122: true, 123: true}
	for code := int16(-1); code < 200; code++ {
		e := kerr.TypedErrorForCode(code)
		want := java[code] || e != nil && e.Code == code && e.Retriable
		if isRetriableErrorCode(code) != want {
			t.Errorf("code %d: %v, want %v", code, !want, want)
		}
	}
}

func TestUndelivered(t *testing.T) {
	for name, c := range map[string]struct {
		decision Decision
		want     bool
	}{
		"no fault":                  {Decision{}, false},
		"closed instead of a reply": {Decision{Close: CloseAfter}, true},
		"a truncated response":      {Decision{Close: CloseTruncated}, true},
		"closed after the response": {Decision{Close: CloseReplied}, false},
		"a top-level error":         {Decision{Replies: []ReplyEdit{{TopLevel: true}}}, true},
		"an error of a partition":   {Decision{Replies: []ReplyEdit{{}}}, false},
	} {
		if got := c.decision.Undelivered(); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
