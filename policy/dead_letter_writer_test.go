package policy

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
)

func failingWriter() fake {
	return fake{
		name:   "writer",
		traits: Traits{WritesDeadLetters: true},
		decide: func(context.Context, *Request) (Verdict, error) { return Verdict{}, errors.New("down") },
	}
}

func trailNames(d *Decision) (names []string) {
	for _, step := range d.Trail {
		names = append(names, step.Policy)
	}
	return names
}

func TestWritersOfDeadLettersRunLast(t *testing.T) {
	writer := func(name string) Member {
		return Member{Policy: fake{name: name, traits: Traits{WritesDeadLetters: true}}}
	}
	c := chain(t, writer("w1"), says("b", Verdict{}), writer("w2"), says("a", Verdict{}))

	got := trailNames(c.Decide(t.Context(), request(t, false, accepting(0, 0)), nil))
	if want := []string{"b", "a", "w1", "w2"}; !slices.Equal(got, want) {
		t.Errorf("got the order %v, want %v", got, want)
	}
}

func TestFailureModeOfAWriter(t *testing.T) {
	other := failingWriter()
	other.traits = Traits{}

	for name, c := range map[string]struct {
		member Member
		want   FailureMode
	}{
		"by default":     {Member{Policy: failingWriter()}, FailRespond},
		"close":          {Member{Policy: failingWriter(), OnFailure: FailClose}, FailClose},
		"fail open":      {Member{Policy: failingWriter(), FailOpen: true}, FailForward},
		"dry run":        {Member{Policy: failingWriter(), DryRun: true}, FailForward},
		"another policy": {Member{Policy: other}, FailForward},
	} {
		d := chain(t, c.member).Decide(t.Context(), request(t, false, accepting(0, 0)), nil)
		isWithheld := d.Partitions[0].Pieces[0].Withheld
		if got := d.Trail[0].Failed; got != c.want || isWithheld != (c.want == FailRespond) {
			t.Errorf("%s: got %v, withheld=%v, want %v", name, got, isWithheld, c.want)
		}
	}
}

// latePlugin declares that it writes dead letters after its chain was made.
type latePlugin struct {
	fake
	hasDeclared *atomic.Bool
}

func (p latePlugin) WritesDeadLetters() bool   { return p.hasDeclared.Load() }
func (p latePlugin) MayWriteDeadLetters() bool { return p.hasDeclared.Load() }

func TestLateDeclarationOfAWriter(t *testing.T) {
	plugin := latePlugin{fake: failingWriter(), hasDeclared: new(atomic.Bool)}
	c := chain(t, Member{Policy: plugin, Repeatable: true}, says("other", Verdict{}))
	r := request(t, false, accepting(0, 0))

	before := c.Decide(t.Context(), r, nil).Trail[0]
	if before.Policy != "writer" || before.Failed != FailForward || c.Probe("writer", r, nil) == nil {
		t.Errorf("before the declaration: got %+v, want the plugin first, forwarding, and with a probe", before)
	}

	plugin.hasDeclared.Store(true)
	after := c.Decide(t.Context(), r, nil).Trail[1]
	if after.Policy != "writer" || after.Failed != FailRespond || c.Probe("writer", r, nil) != nil {
		t.Errorf("after the declaration: got %+v, want the plugin last, responding, and without a probe", after)
	}
}

func TestOnlyAnIntendedEditArchives(t *testing.T) {
	for name, c := range map[string]struct {
		edit Edit
		want int8
	}{
		"zero":             {Edit{}, Accept},
		"only a reason":    {Edit{Reason: "bad"}, Accept},
		"only an action":   {Edit{Action: Change}, Accept},
		"an error code":    {Edit{Action: Change, Reason: "bad", ErrorCode: 56}, Accept},
		"intended":         {Edit{Action: Change, Type: Gap, Reason: "bad"}, Gap},
		"by Ack.Change":    {Ack{}.Change(Gap, "bad"), Gap},
		"only a real type": {Edit{Type: Release}, Release},
	} {
		c.edit.TopicID = orders
		verdict := Verdict{Edits: []Edit{c.edit}, Reason: "of the verdict"}
		d := chain(t, says("p", verdict)).Decide(t.Context(), request(t, false, accepting(0, 0)), nil)

		got, err := d.Partitions[0].Pieces[0].Forwarded, d.Trail[0].Err
		if got != c.want || (err != nil) != (c.want == Accept) {
			t.Errorf("%s: got the type %d and the error %v, want the type %d", name, got, err, c.want)
		}
	}
}
