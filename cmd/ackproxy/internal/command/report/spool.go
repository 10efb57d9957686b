package report

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/klauspost/compress/zstd"
)

// spool is a temporary, compressed copy of lines that must be read twice. Close it when done.
type spool struct {
	file   *os.File
	packer *zstd.Encoder
	named  bool // the file still has its name
}

func newSpool() (*spool, error) {
	file, err := os.CreateTemp("", "ackproxy-report-")
	if err != nil {
		return nil, spoolError(err)
	}
	// Without a name, the file is gone however the process ends. Windows refuses that.
	s := &spool{file: file, named: os.Remove(file.Name()) != nil}
	s.packer, err = zstd.NewWriter(file, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func spoolError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("an age counts from the end of the log, so a pipe is copied to a temporary file: %w (set TMPDIR, or write a time instead of an age)", err)
}

func (s *spool) write(lines []byte) error {
	_, err := s.packer.Write(lines)
	return spoolError(err)
}

// rewind ends the writing.
func (s *spool) rewind() error {
	if err := s.packer.Close(); err != nil {
		return spoolError(err)
	}
	_, err := s.file.Seek(0, io.SeekStart)
	return spoolError(err)
}

// Read reads the compressed lines.
func (s *spool) Read(p []byte) (int, error) { return s.file.Read(p) }

// Close removes the copy.
func (s *spool) Close() error {
	err := s.file.Close()
	if s.named {
		err = errors.Join(err, os.Remove(s.file.Name()))
	}
	return err
}
