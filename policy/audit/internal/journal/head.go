package journal

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"os"
)

// Head stores how far a run has written its log, so that the next run can write the last digest after a crash. The
// file has a Run as one line of JSON, and then its hashes.
type Head struct {
	file *os.File
	size int64 // 0 after an error, until the next Reset
}

// Run is the state of one run's log.
type Run struct {
	Stream  string `json:"stream"`
	First   uint64 `json:"first_seq"` // number of the line with the first hash
	Stopped bool   `json:"stopped"`
	Hashes  []byte `json:"-"` // the SHA-256 of each line
}

// Last returns the number of the last line.
func (r *Run) Last() uint64 { return r.First + uint64(len(r.Hashes)/sha256.Size) - 1 }

// Head opens the file, and returns the previous run. Its Stream is empty if there is none.
func (d *Dir) Head() (*Head, Run, error) {
	f, err := openFile(d.Path, "head")
	if err != nil {
		return nil, Run{}, err
	}
	text, err := io.ReadAll(io.LimitReader(f, 1<<20))
	if err != nil {
		return nil, Run{}, errors.Join(err, f.Close())
	}
	line, hashes, _ := bytes.Cut(text, []byte("\n"))
	run := Run{Hashes: hashes[:len(hashes)-len(hashes)%sha256.Size]}
	// A power failure can leave zeros. A digest over them would call intact lines changed.
	if json.Unmarshal(line, &run) != nil || run.First == 0 || len(run.Hashes) == 0 || bytes.Contains(hashes, make([]byte, 8)) {
		run = Run{}
	}
	return &Head{file: f}, run, nil
}

// Reset replaces the content.
func (h *Head) Reset(run Run) error {
	h.size = 0
	line, err := json.Marshal(run)
	if err != nil {
		return err
	}
	if err := h.file.Truncate(0); err != nil {
		return err
	}
	return h.write(append(append(line, '\n'), run.Hashes...))
}

// Append adds the hashes of further lines.
func (h *Head) Append(hashes []byte) error {
	if h.size == 0 {
		return nil
	}
	return h.write(hashes)
}

func (h *Head) write(b []byte) error {
	n, err := h.file.WriteAt(b, h.size)
	if h.size += int64(n); err != nil {
		h.size = 0
	}
	return err
}

// Close closes the file.
func (h *Head) Close() error { return h.file.Close() }
