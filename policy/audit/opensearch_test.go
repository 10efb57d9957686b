//go:build opensearch

package audit

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/opensearch"
)

const otherApplication = `{"time":"2026-01-15T09:30:00Z","stream":"stdout","level":"info","message":"started","type":1,"id":7,"request":"GET /"}`

// shipped adds the fields of a container runtime, as a shipper does.
func shipped(envelopes []string) (documents []string) {
	for _, e := range envelopes {
		documents = append(documents, `{"time":"2026-01-15T09:30:00Z","stream":"stdout",`+e[1:])
	}
	return documents
}

// guide runs the commands of docs/reference/log-shippers.md in a temporary directory.
type guide struct {
	dir  string
	env  []string
	text string
}

func newGuide(t *testing.T, url string) *guide {
	program, err := gateway.PlainProgram()
	if err != nil {
		t.Fatal(err)
	}

	text, err := os.ReadFile("../../docs/reference/log-shippers.md")
	if err != nil {
		t.Fatal(err)
	}

	deploy, _ := filepath.Abs("../../deploy")
	dir := t.TempDir()
	for name, target := range map[string]string{"ackproxy": program, "deploy": deploy} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}

	return &guide{
		dir:  dir,
		text: string(text),
		env:  append(os.Environ(), "OPENSEARCH="+url, "PATH="+dir+":"+os.Getenv("PATH")),
	}
}

// block returns the block of commands that has a word.
func (g *guide) block(t *testing.T, word string) string {
	t.Helper()
	for _, match := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(g.text, -1) {
		if strings.Contains(match[1], word) {
			return match[1]
		}
	}
	t.Fatalf("the guide has no command with %q", word)
	return ""
}

// expect runs a script that must succeed, and print text that matches a pattern.
func (g *guide) expect(t *testing.T, script, pattern string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = g.dir
	cmd.Env = g.env
	out, err := cmd.CombinedOutput()
	t.Logf("%s\n%.1500s", script, out)
	if err != nil || !regexp.MustCompile(pattern).Match(out) {
		t.Errorf("error %v, want output that matches %s", err, pattern)
	}
}

func TestOpenSearch(t *testing.T) {
	originals, envelopes := everyType(t)
	server := opensearch.Start(t)
	g := newGuide(t, server.URL)
	store := func(t *testing.T, index string, documents ...string) {
		t.Helper()
		if refusals := server.Index(t, index, documents...); refusals != nil {
			t.Fatalf("%s has refused %d of %d documents, want none. The first: %s",
				index, len(refusals), len(documents), refusals[0])
		}
		t.Logf("%s has stored %d documents", index, len(documents))
	}

	t.Run("control: the original format is refused", func(t *testing.T) {
		store(t, "shared", otherApplication)
		for _, index := range []string{"shared", "no-template"} {
			refusals := server.Index(t, index, originals...)
			t.Logf("%s has refused %d of %d events", index, len(refusals), len(originals))
			if refusals == nil {
				t.Errorf("%s has stored all events, want refusals", index)
			}
		}
	})

	t.Run("envelope", func(t *testing.T) {
		store(t, "logstash-1", otherApplication)
		store(t, "logstash-1", shipped(envelopes)...)
		store(t, "logstash-2", shipped(envelopes)...)
		store(t, "logstash-2", otherApplication)

		search := g.block(t, "rejected_offsets")
		g.expect(t, search, `"rejected_offsets":\[1048\].*"principal":"User:orders-svc"`)
		g.expect(t, strings.ReplaceAll(search, "1048", "1047"), `^$`) // the same event has accepted it
		g.expect(t, g.block(t, "export.sh"), `(?ms)^ok.*orders-1`)
		if got := fileLines(t, filepath.Join(g.dir, "audit.jsonl")); !slices.Equal(got, originals) {
			t.Errorf("the export has %d events, want the %d original ones", len(got), len(originals))
		}
		g.expect(t, `curl -s "$OPENSEARCH/logstash-1/_search?size=10000&sort=_id" > response.json; ackproxy audit verify response.json`,
			`(?m)^ok`)
		g.expect(t, `! grep -vF '"rejected_offsets":[1048]' export.jsonl | ackproxy audit verify -`, `(?m)^failed`)
	})

	t.Run("original with the template", func(t *testing.T) {
		g.expect(t, g.block(t, "_index_template"), `"acknowledged":true`)
		store(t, "ackproxy-audit-1", originals...)
		reversed := slices.Concat(originals, releasedEvents(t))
		slices.Reverse(reversed)
		store(t, "ackproxy-audit-2", reversed...)
		g.expect(t, `curl -s "$OPENSEARCH/ackproxy-audit-1/_search?q=ack.asked.type:reject+AND+ack.asked.first:1048" | jq -r '.hits.hits[]._source.actor.principal'`,
			`User:orders-svc`)
		g.expect(t, `curl -s "$OPENSEARCH/ackproxy-audit-1/_search?size=10000" | ackproxy audit verify -`, `(?m)^ok`)
	})
}
