package audit

import (
	"bytes"
)

// previous reads the end of the sink. It reads enough for one whole line and one incomplete line.
func (o *output) previous() Previous {
	p := Previous{Sink: o.name, Ended: Unknown}
	end := o.to.Tail(2 * maxLine)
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
