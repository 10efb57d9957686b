package simulation

import (
	"bytes"
	"encoding/json"
	"flag"
	"io"
	"os"
	"path/filepath"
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
// brokers of a run are gone, so the commands get only its logs.
func TestSavedRuns(t *testing.T) {
	dirs := must(filepath.Glob(*savedRuns))
	if len(dirs) == 0 {
		t.Fatalf("no directory matches %s", *savedRuns)
	}

	for _, dir := range dirs {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			l, files := loadRun(dir)
			l.Query.BrokerFlags = nil
			l.Verdicts = runReport(files, l.Query, l.Truth.Start)
			for _, v := range judgeLook(l, files, t.TempDir()) {
				t.Errorf("%s | %s", v.class, v.detail)
			}
		})
	}
}
