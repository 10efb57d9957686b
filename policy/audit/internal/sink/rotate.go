package sink

import (
	"context"
	"errors"
	"math"
	"os"
	"time"

	"github.com/DeRuina/timberjack"
)

// Rotation says when a file is rotated, and how long old files are kept. Zero values mean no limit.
type Rotation struct {
	MaxBytes int64
	Every    time.Duration
	MaxAge   time.Duration
	MaxFiles int
	Compress string
}

// rotating is a file that timberjack renames, compresses and expires. The writes do not go through timberjack: it would
// rotate within a line after a partial write, and its interval starts again with each process.
type rotating struct {
	*file
	Rotation
	backups *timberjack.Logger
	midLine bool // the file ends within a line
	renamed bool // the open file is being compressed, so it must get no more lines
}

func rotate(f *file, r Rotation) (Sink, error) {
	const day = 24 * time.Hour
	end := f.Tail(1)
	s := &rotating{file: f, Rotation: r, midLine: len(end) == 1 && end[0] != '\n', backups: &timberjack.Logger{
		Filename: f.path, MaxSize: math.MaxInt32, MaxAge: int((r.MaxAge + day - 1) / day), MaxBackups: r.MaxFiles, Compression: r.Compress,
		AppendTimeAfterExt: true, // so that PATH* matches all files
	}}
	info, err := os.Lstat(f.path)
	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("only a regular file can be rotated, not a link, pipe or device (name the file itself, or remove rotate)")
	}
	if err == nil {
		_, err = s.backups.Write(nil) // compresses and expires what an earlier run has left
	}
	if err != nil {
		return nil, errors.Join(err, s.Close(context.Background()))
	}
	return s, nil
}

func (s *rotating) Write(p []byte) (int, error) {
	if reason := s.due(len(p)); reason != "" {
		if err := s.backups.RotateWithReason(reason); err != nil {
			return 0, err
		}
		s.renamed = true
	}
	if s.renamed {
		if err := s.Reopen(); err != nil {
			return 0, err
		}
		s.renamed = false
	}
	n, err := s.file.Write(p)
	if n > 0 {
		s.midLine = p[n-1] != '\n'
	}
	return n, err
}

// due returns why the file must be rotated before n more bytes, or "".
func (s *rotating) due(n int) string {
	switch info, err := s.current().Stat(); {
	case err != nil || info.Size() == 0 || s.midLine || s.renamed:
	case s.MaxBytes > 0 && info.Size()+int64(n) > s.MaxBytes:
		return "size"
	case s.Every > 0 && info.ModTime().Before(time.Now().Truncate(s.Every)):
		return "time"
	}
	return ""
}

func (s *rotating) Close(ctx context.Context) error {
	err := s.file.Close(ctx)
	compressed := make(chan error, 1)
	go func() { compressed <- s.backups.Close() }()
	select {
	case other := <-compressed:
		return errors.Join(err, other)
	case <-ctx.Done(): // the next run compresses the file again
		return err
	}
}
