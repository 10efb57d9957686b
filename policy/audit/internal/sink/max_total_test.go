package sink

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func TestLimitOnALogThatWasNeverRotated(t *testing.T) {
	t.Parallel()
	const limit = 256 << 10
	var history []byte
	for len(history) < 8*limit {
		// Like events, the lines repeat some text. Go 1.27's gzip compresses purely random text unevenly.
		history = fmt.Appendf(history, "{\"type\":\"ack\",\"member\":%q}\n", rand.Text())
	}

	for compress, decode := range map[string]func(io.Reader) (io.Reader, error){
		"none": func(r io.Reader) (io.Reader, error) { return r, nil },
		"gzip": func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) },
		"zstd": func(r io.Reader) (io.Reader, error) { return zstd.NewReader(r, zstd.WithDecoderConcurrency(1)) },
	} {
		t.Run(compress, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "audit.jsonl")
			old := func() (stored []byte) {
				names, _ := filepath.Glob(path + "-*")
				for _, name := range names {
					content, _ := os.ReadFile(name)
					stored = append(stored, content...)
				}
				return stored
			}

			os.WriteFile(path, history, 0o600)
			announced := false
			f, err := OpenFile(path, &Rotation{MaxTotal: limit, Compress: compress}, func(err error) {
				announced = announced || strings.Contains(err.Error(), "will now delete") && len(old()) > limit
			})
			if err != nil {
				t.Fatal(err)
			}

			f.writeLines([]byte("start\n"))
			f.Close(t.Context())
			stored := old()
			if !announced || len(stored) < limit/2 || len(stored) > limit {
				t.Fatalf("got %d remaining bytes and announced=%v, want between half the limit and the limit, announced beforehand",
					len(stored), announced)
			}

			text, _ := decode(bytes.NewReader(stored))
			kept, err := io.ReadAll(text)
			if err != nil || !bytes.HasSuffix(history, append([]byte("\n"), kept...)) {
				t.Errorf("the remaining text is not the log's last complete lines; read error: %v", err)
			}
		})
	}
}
