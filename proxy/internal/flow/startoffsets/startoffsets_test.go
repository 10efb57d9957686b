package startoffsets

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestPrincipalsAddUp(t *testing.T) {
	var g Groups
	first := g.RecordResponse("User:alice", "g", Response{Unstored: map[string][]int32{"orders": {2, 1}}})
	again := g.RecordResponse("User:alice", "g", Response{Unstored: map[string][]int32{"orders": {1, 2}}})
	g.RecordResponse("User:bob", "g", Response{Unstored: map[string][]int32{"mail": nil}})

	if got := fmt.Sprint(*g.Summary("g")); !first || again || got != "{[{orders [1 2]}] 0 false}" {
		t.Errorf("%s, and the changes are %v and %v; want the partitions that only alice sees, and one change",
			got, first, again)
	}

	g.Sweep(time.Now().Add(responseRetention + time.Second))
	if g.Summary("g") != nil || len(g.counts) > 0 || len(g.byGroup) > 0 {
		t.Error("old answers are kept, want them forgotten")
	}
}

func TestLargeGroupFitsInALine(t *testing.T) {
	const topics, partitions = 20, 30
	answer := Response{Unstored: map[string][]int32{}}
	for topic := range topics {
		name := fmt.Sprint(strings.Repeat("t", 240), topic)
		for p := range int32(partitions) {
			answer.Unstored[name] = append(answer.Unstored[name], 10_000+p)
		}
	}

	var g Groups
	g.RecordResponse("", "g", answer)
	p := g.Summary("g")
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
	g.RecordQuery("User:alice", "g")
	if !g.IsQueryPending("User:alice", "g") || g.IsQueryPending("User:bob", "g") || g.Summary("g") != nil {
		t.Error("want only alice's question awaited, and nothing known of the group")
	}
	g.RecordResponse("User:alice", "g", Response{})
	if g.IsQueryPending("User:alice", "g") {
		t.Error("the query is still pending after its response")
	}
}

func TestWhenAQuestionIsDueAgain(t *testing.T) {
	var g Groups
	fresh := func() bool {
		_, fresh := g.Latest("alice", "g", time.Minute)
		return fresh
	}

	g.RecordQuery("alice", "g")
	g.MarkOutdated("alice", "g")
	g.RecordResponse("alice", "g", Response{})

	if fresh() {
		t.Error("an answer is fresh although partitions were added after its question, want it outdated")
	}

	g.RecordQuery("alice", "g")
	g.RecordResponse("alice", "g", Response{})
	if !fresh() {
		t.Error("the next answer is outdated, want it fresh")
	}

	g.RecordQuery("alice", "g")
	g.AbandonQuery("alice", "g")
	if g.IsQueryPending("alice", "g") || fresh() {
		t.Error("a question without an answer holds up the next, want that due")
	}
}

func TestRequestsOfManyPausedSidecars(t *testing.T) {
	const sidecars, heartbeat = 100, 5 * time.Second
	for name, c := range map[string]struct {
		unstored    []int32
		least, most int // for each sidecar, in half an hour
	}{"all stored": {nil, 1, 1}, "one not stored": {[]int32{1}, 8, 13}} {
		synctest.Test(t, func(t *testing.T) {
			var proxies [sidecars]Groups
			total := 0
			for round := range 30 * time.Minute / heartbeat {
				requests := 0
				for i := range proxies {
					proxies[i].Sweep(time.Now())
					if proxies[i].CheckQueryDue("alice", "g") {
						requests++
						proxies[i].RecordResponse("alice", "g", Response{
							Unstored: map[string][]int32{"orders": c.unstored},
						})
					}
				}

				if round > 0 && requests > sidecars*4/5 {
					t.Errorf("%s: %d sidecars ask in round %d, want them out of step", name, requests, round)
				}

				total += requests
				time.Sleep(heartbeat)
			}

			if total < c.least*sidecars || total > c.most*sidecars {
				t.Errorf("%s: %d requests, want %d to %d for each of %d sidecars",
					name, total, c.least, c.most, sidecars)
			}

			time.Sleep(time.Minute)
			if !proxies[0].CheckQueryDue("alice", "g") {
				t.Errorf("%s: no request at a later pause, want one", name)
			}
		})
	}
}
