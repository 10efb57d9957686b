package audit

import (
	"bytes"
	"os"
	"syscall"
)

// previous reads the end of the file. It reads enough for one whole line and one incomplete line.
func (s *file) previous() Previous {
	p := Previous{Sink: File + ":" + s.path, Ended: Unknown}
	info, err := s.current().Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return p
	}
	f, err := os.OpenFile(s.path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // s.f is open for writing only
	if err != nil {
		return p
	}
	defer f.Close()
	end := make([]byte, min(info.Size(), 2*maxLine))
	n, _ := f.ReadAt(end, info.Size()-int64(len(end)))
	if n < len(end) { // the file was truncated in the meantime
		return p
	}
	whole := bytes.LastIndexByte(end, '\n') + 1
	p.Torn = whole < len(end)
	line := bytes.TrimSuffix(end[:whole], []byte("\n"))
	e, err := ParseLine(line[bytes.LastIndexByte(line, '\n')+1:])
	if err != nil || e.Stream.ID == "" {
		return p
	}
	p.Ended, p.Stream, p.Seq = CutOff, e.Stream.ID, e.Stream.Seq
	if !p.Torn && e.Control != nil && e.Control.Kind == "stop" {
		p.Ended = Stopped
	}
	return p
}
