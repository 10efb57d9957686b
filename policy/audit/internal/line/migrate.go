package line

import (
	"bytes"

	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// rewriteLegacyIntentLines writes an intent from the file "intents" of an earlier release. Such an intent consists of
// the lines that its request would have without a response. They get new ids and numbers, and name the run that wrote
// them.
func (f *Formatter) rewriteLegacyIntentLines() {
	for text := range bytes.Lines(f.record.Lines) {
		e, err := event.Parse(text)
		start := bytes.Index(text, []byte(`,"time":{`))
		if err != nil || start < 0 {
			continue
		}

		typ, known := tally.ParseType(e.Type)
		if !known {
			continue
		}
		if e.Stream.Part <= 1 {
			f.beginEvent(typ, e.At(), []byte(e.Target.Group))
		}

		body := bytes.TrimSuffix(text[start:], []byte("}\n"))
		body = bytes.Replace(body, []byte(`"reason":"reply_not_seen"`), []byte(`"reason":"proxy_killed"`), 1)
		f.record.Origin = e.Stream.ID
		f.beginLine(typ, e.Stream.Part, e.Stream.Parts)
		f.out.writeRawBytes(body)
		f.endLine()
	}
}
