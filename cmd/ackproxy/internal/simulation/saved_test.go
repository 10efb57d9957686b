package simulation

import (
	"bytes"
	"encoding/json"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

var savedRuns = flag.String("saved", "testdata/*", "judge the saved runs in the directories of this `GLOB`")

// lookFile has the truth, the query and the verdicts of a saved run. The other files of its directory are the logs.
const lookFile = "look.json.zst"

// readFile decompresses a file if its name says so.
func readFile(name string) []byte {
	content := must(os.ReadFile(name))
	if !strings.HasSuffix(name, ".zst") {
		return content
	}
	decoder := must(zstd.NewReader(bytes.NewReader(content)))
	defer decoder.Close()
	return must(io.ReadAll(decoder))
}

func loadRun(dir string) (l *look, files []string) {
	check(json.Unmarshal(readFile(filepath.Join(dir, lookFile)), &l))
	return l, must(filepath.Glob(filepath.Join(dir, "*.jsonl.zst")))
}

// TestSavedRuns lets today's commands read saved logs, and judges them. Unlike a seed, that repeats exactly. The
// brokers of a run are gone, so what the commands said with them is judged as it was saved.
func TestSavedRuns(t *testing.T) {
	for _, dir := range savedDirs(t, *savedRuns) {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			l, files := loadRun(dir)
			if l.Query.BrokerFlags != nil {
				for _, v := range judgeLook(l, files, t.TempDir()) {
					t.Errorf("as saved, with the brokers | %s | %s", v.class, v.detail)
				}
			}

			l.Query.BrokerFlags = nil
			l.Verdicts = must(runReport(files, l.Query, l.Truth.Start))
			for _, v := range judgeLook(l, files, t.TempDir()) {
				t.Errorf("%s | %s", v.class, v.detail)
			}
		})
	}
}

// Each run in testdata was saved with wrong verdicts. Its name begins with an invariant that they break.
func TestJudgeFindsWrongVerdicts(t *testing.T) {
	for _, dir := range savedDirs(t, "testdata/*") {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			l, files := loadRun(dir)
			invariant, _, _ := strings.Cut(filepath.Base(dir), "-")
			violations := judgeLook(l, files, t.TempDir())
			if !slices.ContainsFunc(violations, func(v violation) bool { return strings.HasPrefix(v.class, invariant+":") }) {
				t.Errorf("got the violations %v, want one of the invariant %s", violations, invariant)
			}
		})
	}
}

func savedDirs(t *testing.T, pattern string) []string {
	dirs := must(filepath.Glob(pattern))
	if len(dirs) == 0 {
		t.Fatalf("no saved run matches %s", pattern)
	}
	return dirs
}
