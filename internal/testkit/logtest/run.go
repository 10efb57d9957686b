package logtest

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditdigest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Run is a Proxy whose log has a start, digests and a stop. Its clock is Proxy.Now, so a test can write days in a
// moment.
type Run struct {
	Proxy
	Key ed25519.PrivateKey // may be nil
	// Lines has what was written since it was last emptied.
	Lines []byte

	digested uint64 // the last line that a digest covers
	hashes   []byte // of the lines after it
	offset   int64
}

// Seq returns the number of the last line.
func (r *Run) Seq() uint64 { return r.seq }

func (r *Run) appendAndHash(lines []byte) {
	r.Lines = append(r.Lines, lines...)
	for line := range bytes.Lines(lines) {
		sum := sha256.Sum256(line[:len(line)-1])
		r.hashes = append(r.hashes, sum[:]...)
	}
}

func (r *Run) nextHeader(typ string) []byte {
	r.seq++
	return appendHeader(nil, typ, r.Now, r.Stream(), r.seq)
}

func (r *Run) beginControlEvent(kind, fields string) []byte {
	r.advanceClock(time.Millisecond)
	return fmt.Appendf(r.nextHeader(event.TypeControl),
		`,"time":{"event":%s},"proxy":{"instance":%q,"version":"test"},"control":{"kind":%q%s`,
		jsonTimestamp(r.Now), r.Name, kind, fields)
}

// Control writes a control event. fields is empty, or JSON fields that each follow a comma.
func (r *Run) Control(kind, fields string) {
	r.appendAndHash(append(r.beginControlEvent(kind, fields), "}}\n"...))
}

// Start writes the start line. previous is the run before it in the same sink, or nil. If that has not stopped, Start
// also writes its last digest.
func (r *Run) Start(sink string, previous *Run) {
	fields := fmt.Sprintf(`,"sinks":[%q],"digest_every_ms":60000`, sink)
	if previous == nil {
		r.Control("start", fields)
		return
	}

	crashed := len(previous.hashes) > 0
	ended := "stopped"
	if crashed {
		ended = "cut_off"
	}

	r.Control("start", fields+fmt.Sprintf(`,"previous":[{"sink":%q,"ended":%q,"stream":%q,"seq":%d}]`, sink, ended,
		previous.Stream(), previous.seq))
	if crashed {
		r.DigestPrevious(previous, previous.digested+1)
	}
}

// DigestPrevious writes a digest of the lines that a crash has left without one, from the line first on.
func (r *Run) DigestPrevious(previous *Run, first uint64) {
	hashes := previous.hashes[(first-previous.digested-1)*sha256.Size:]
	r.appendAndHash(auditdigest.Append(r.beginControlEvent("digest", ""), previous.Stream(), first, hashes, r.Key))
}

// Work writes the two lines of each of n fetches.
func (r *Run) Work(n int) {
	for range n {
		r.appendAndHash(r.Settle(nil, r.offset, r.offset+9, 1, "accept"))
		r.offset += 10
		if r.seq-r.digested >= 1000 {
			r.Digest()
		}
	}
}

// Late writes the event of an acknowledgement that was requested at an earlier time.
func (r *Run) Late(requested time.Time) {
	r.advanceClock(time.Millisecond)
	m := new(Log).Member(r.Name)
	m.Group = r.Group
	m.Topic = r.Topic
	r.appendAndHash(fmt.Appendf(r.nextHeader(event.TypeAck),
		`,"time":{"request":%s,"reply":null},"proxy":{"instance":%q,"version":"test"},%s`+
			`"ack":{"delivery":[],"asked":[{"first":7,"last":7,"type":"reject"}]},"verdict":{"state":"unknown"}}`+"\n",
		jsonTimestamp(requested), r.Name, m.actorAndTargetJSON()))
}

// Lose lets a sink lose the lines of n fetches, and writes the gap line.
func (r *Run) Lose(sink string, n int) {
	kept := len(r.Lines)
	first := r.seq + 1
	from := r.Now
	r.Work(n)
	r.Lines = r.Lines[:kept]
	r.Control("gap",
		fmt.Sprintf(`,"reason":"sink_error","sink":%q,"first_seq":%d,"last_seq":%d,"lost":{"share.ack":%d,"share.acquire":%d},"from":%s,"to":%s`,
			sink, first, r.seq, n, n, jsonTimestamp(from), jsonTimestamp(r.Now)))
}

// Digest writes a digest of the lines that have none.
func (r *Run) Digest() { r.writeDigestEvent("digest") }

// Stop writes the stop line.
func (r *Run) Stop() {
	r.writeDigestEvent("stop")
	r.hashes = nil
}

func (r *Run) writeDigestEvent(kind string) {
	line := auditdigest.Append(r.beginControlEvent(kind, ""), r.Stream(), r.digested+1, r.hashes, r.Key)
	r.digested = r.seq - 1
	r.hashes = r.hashes[:0]
	r.appendAndHash(line)
}
