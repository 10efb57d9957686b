package report

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/klauspost/compress/zstd"
)

// tempLogCopy is a temporary, compressed copy of lines that must be read twice. Close it when done.
type tempLogCopy struct {
	file   *os.File
	packer *zstd.Encoder
	named  bool // the file still has its name
}

func newTempLogCopy() (*tempLogCopy, error) {
	file, err := os.CreateTemp("", "ackproxy-report-")
	if err != nil {
		return nil, wrapTempCopyError(err)
	}
	// Without a name, the file is gone however the process ends. Windows refuses that.
	s := &tempLogCopy{file: file, named: os.Remove(file.Name()) != nil}
	s.packer, err = zstd.NewWriter(file, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func wrapTempCopyError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("an age counts from the end of the log, so a pipe is copied to a temporary file: %w (set TMPDIR, or write a time instead of an age)", err)
}

func (c *tempLogCopy) write(lines []byte) error {
	_, err := c.packer.Write(lines)
	return wrapTempCopyError(err)
}

// rewind ends the writing.
func (c *tempLogCopy) rewind() error {
	if err := c.packer.Close(); err != nil {
		return wrapTempCopyError(err)
	}
	_, err := c.file.Seek(0, io.SeekStart)
	return wrapTempCopyError(err)
}

// Read reads the compressed lines.
func (c *tempLogCopy) Read(p []byte) (int, error) { return c.file.Read(p) }

// Close removes the copy.
func (c *tempLogCopy) Close() error {
	err := c.file.Close()
	if c.named {
		err = errors.Join(err, os.Remove(c.file.Name()))
	}
	return err
}
