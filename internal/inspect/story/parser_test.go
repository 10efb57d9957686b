package story

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// The cache of a Parser changes no result, whatever names and order the members have.
func TestParserAgreesWithTheStandardLibrary(t *testing.T) {
	t.Parallel()
	lines := []string{
		`{"v":1,"proxy":{"instance":"a"},"actor":{"member_id":"m"},"target":{"group":"a}b","partition":3}}`,
		`{"v":1,"proxy":{"instance":"a"},"note":"between","actor":{"member_id":"m"},"target":{"group":"g"}}`,
		`{"v":1,"proxy":{"instance":"a"},"target":{"group":"g"},"actor":{"member_id":"m"}}`,
		`{"v":1,"proxy":{"instance":"a"},"actor":{"member_id":",\"target\":{}"},"target":{"group":"g"}}`,
	}
	files, _ := filepath.Glob("../../../policy/audit/testdata/*.jsonl")
	for _, name := range files {
		text, _ := os.ReadFile(name)
		lines = append(lines, strings.Split(strings.TrimSpace(string(text)), "\n")...)
	}
	encode := func(e *event.Event) []byte {
		text, _ := json.Marshal(e)
		return bytes.ReplaceAll(text, []byte("[]"), []byte("null"))
	}
	var parser Parser
	var got Event
	for _, line := range append(lines, lines...) {
		want, err := event.Parse([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		if err := parser.Parse([]byte(line), &got); err != nil || !bytes.Equal(encode(&got.Event), encode(want)) {
			t.Errorf("%s: %v, %+v", line, err, got.Event)
		}
	}
	cached := 0
	for _, known := range parser.parties {
		if known != nil {
			cached++
		}
	}
	if cached < 3 {
		t.Errorf("the cache has %d entries: it does not know the writer's lines", cached)
	}
}
