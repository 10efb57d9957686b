package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// The damaged file is of another proxy, so no hole in the numbers shows that lines are missing.
func TestDamagedPart(t *testing.T) {
	t.Parallel()
	text := []byte(strings.Repeat("\n", 1000))
	var gz bytes.Buffer
	g := gzip.NewWriter(&gz)
	g.Write(text)
	g.Close()

	z, _ := zstd.NewWriter(nil)
	write := func(name string, data []byte) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}

	good := write("good.jsonl", []byte(clitest.TroubleLog(t)))
	for name, whole := range map[string][]byte{"part.gz": gz.Bytes(), "part.zst": z.EncodeAll(text, nil)} {
		flip := func(at int) []byte {
			data := bytes.Clone(whole)
			data[at] ^= 0x55
			return data
		}

		for how, data := range map[string][]byte{
			"start":  flip(0),
			"middle": flip(12),
			"end":    flip(len(whole) - 1),
			"cut":    whole[:len(whole)-3],
		} {
			part := write(name, data)
			for command, want := range map[string]string{
				"report": "orders",
				"explain orders.v1/4/1048 --group orders": "Delivered 3 times",
				"audit verify": "failed",
			} {
				var out, errs bytes.Buffer
				cli.Execute(newRootCmd(), append(strings.Fields(command), part, good),
					strings.NewReader(""), &out, &errs)
				if !strings.Contains(out.String(), want) || !strings.Contains(out.String(), name) {
					t.Fatalf("%s with %s, %s: got\n%s%s\nwant %q and the file's name",
						command, name, how, &out, &errs, want)
				}
			}

			if status := cli.Execute(newRootCmd(), []string{"audit", "export", part, good}, nil, io.Discard,
				io.Discard); status != 1 {
				t.Errorf("export with %s, %s: got status %d, want 1", name, how, status)
			}
		}
	}
}
