package positions

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestPrincipalsAddUp(t *testing.T) {
	var g Groups
	first := g.Note("User:alice", "g", Answer{Unstored: map[string][]int32{"orders": {2, 1}}})
	again := g.Note("User:alice", "g", Answer{Unstored: map[string][]int32{"orders": {1, 2}}})
	g.Note("User:bob", "g", Answer{Unstored: map[string][]int32{"mail": nil}})
	if got := fmt.Sprint(*g.Of("g")); !first || again || got != "{[{orders [1 2]}] 0 false}" {
		t.Errorf("%s, and the changes are %v and %v; want the partitions that only alice sees, and one change", got, first, again)
	}
	g.Sweep(time.Now().Add(keptFor + time.Second))
	if g.Of("g") != nil || len(g.counts) > 0 {
		t.Error("old answers are kept, want them forgotten")
	}
}

func TestLargeGroupFitsInALine(t *testing.T) {
	const topics, partitions = 20, 30
	answer := Answer{Unstored: map[string][]int32{}}
	for topic := range topics {
		name := fmt.Sprint(strings.Repeat("t", 240), topic)
		for p := range int32(partitions) {
			answer.Unstored[name] = append(answer.Unstored[name], 10_000+p)
		}
	}
	var g Groups
	g.Note("", "g", answer)
	p := g.Of("g")
	counted := p.Omitted
	for _, topic := range p.Unstored {
		counted += len(topic.Partitions)
	}
	if text, _ := json.Marshal(p); len(text) > 1600 || counted != topics*partitions {
		t.Errorf("%d bytes for %d partitions, want at most 1,600 for all %d", len(text), counted, topics*partitions)
	}
}

func TestQuestionIsAwaitedUntilItsAnswer(t *testing.T) {
	var g Groups
	g.NoteQuestion("User:alice", "g")
	if !g.Awaited("User:alice", "g") || g.Awaited("User:bob", "g") || g.Of("g") != nil {
		t.Error("want only alice's question awaited, and nothing known of the group")
	}
	g.Note("User:alice", "g", Answer{})
	if g.Awaited("User:alice", "g") {
		t.Error("the question is awaited after its answer")
	}
}

func TestWhenAQuestionIsDueAgain(t *testing.T) {
	var g Groups
	fresh := func() bool {
		_, fresh := g.Latest("alice", "g", time.Minute)
		return fresh
	}
	g.NoteQuestion("alice", "g")
	g.Outdate("alice", "g")
	g.Note("alice", "g", Answer{})
	if fresh() {
		t.Error("an answer is fresh although partitions were added after its question, want it outdated")
	}
	g.NoteQuestion("alice", "g")
	g.Note("alice", "g", Answer{})
	if !fresh() {
		t.Error("the next answer is outdated, want it fresh")
	}
	g.NoteQuestion("alice", "g")
	g.Abandon("alice", "g")
	if g.Awaited("alice", "g") || fresh() {
		t.Error("a question without an answer holds up the next, want that due")
	}
}
