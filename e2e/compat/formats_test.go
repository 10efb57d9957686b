package compat

import (
	"encoding/json"
	"flag"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var record = flag.String("record", "", "let this `release` write its samples into testdata")

// storedTopic is a dead-letter topic with three letters, after a redrive of the first one.
type storedTopic struct {
	Letters   []storedLetter
	Positions map[string]storedPosition // by consumer group
}

type storedPosition struct {
	Offset   int64
	Metadata string
}

type storedLetter struct {
	Value   string
	Headers [][2]string
}

// TestStoredFormats gives the checkout what each release has stored for the rejected records one, two and three.
func TestStoredFormats(t *testing.T) {
	t.Parallel()
	eachRelease(t, func(t *testing.T, r release) {
		if *record == string(r) {
			recordSamples(t, r)
		}
		t.Run("state", func(t *testing.T) {
			rig := newRig(t)
			rig.restoreState(r)
			rig.createLetterTopic()
			g := rig.start(current(t))
			rig.awaitSpool(0)
			rig.wantRecords(letterTopic, "one two three")
			check(t, g.Stop())
			wantAll(t, "nodes.json: field", jsonFields(t, read(t, r.sample("state/nodes.json"))), jsonFields(t, read(t, rig.state(), "nodes.json")))
		})
		t.Run("audit", func(t *testing.T) {
			if out := output(t, "", current(t), "explain", "orders/0/1", r.sample("audit.jsonl")); !strings.Contains(out, "rejected it") || !strings.Contains(out, "dead letter") {
				t.Error(out)
			}
		})
		t.Run("letters and redrive position", func(t *testing.T) {
			var topic storedTopic
			check(t, json.Unmarshal([]byte(read(t, r.sample("letters.json"))), &topic))
			rig := restoreTopic(t, topic)
			args := []string{"dlq", "redrive", "--bootstrap", rig.broker, "--topic", letterTopic}
			if _, err := os.Stat(r.sample("history.jsonl")); err == nil {
				rig.restoreHistory(r)
				output(t, "", current(t), args...)
			} else {
				rig.wantUnconfirmed(1, current(t), args...)
			}
			rig.wantRecords(sourceTopic, "two three")
		})
	})
}

// TestSpoolRollback lets the last release add to the checkout's spool, and deliver all of it.
func TestSpoolRollback(t *testing.T) {
	t.Parallel()
	older, newer := lastRelease(t).program(t), current(t)
	rig := newRig(t)
	rig.spoolThree(newer)

	g := rig.start(older)
	rig.reject(g, "four")
	rig.awaitSpool(4)
	rig.createLetterTopic()
	rig.awaitSpool(0)
	check(t, g.Stop())

	rig.start(newer)
	rig.awaitSpool(0)
	rig.wantRecords(letterTopic, "one two three four")
}

func (r *rig) spoolThree(program string) {
	g := r.start(program)
	r.reject(g, "one", "two", "three")
	r.awaitSpool(3)
	check(r.t, g.Stop())
}

// restoreTopic puts a stored topic on a new broker.
func restoreTopic(t *testing.T, topic storedTopic) *rig {
	rig := newRig(t)
	rig.createLetterTopic()
	rig.produceLetters(topic.Letters)
	for group, p := range topic.Positions {
		offsets := kadm.OffsetsList{{Topic: letterTopic, At: p.Offset, LeaderEpoch: -1, Metadata: p.Metadata}}.Offsets()
		check(t, kadm.NewClient(rig.client).CommitAllOffsets(rig.ctx, group, offsets))
	}
	return rig
}

// redrive puts a stored topic on a new broker, and redrives it.
func redrive(t *testing.T, program string, topic storedTopic) *rig {
	rig := restoreTopic(t, topic)
	output(t, "", program, "dlq", "redrive", "--bootstrap", rig.broker, "--topic", letterTopic)
	return rig
}

func (r *rig) produceLetters(letters []storedLetter) {
	for _, l := range letters {
		letter := &kgo.Record{Topic: letterTopic, Value: []byte(l.Value)}
		for _, h := range l.Headers {
			letter.Headers = append(letter.Headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
		}
		check(r.t, r.client.ProduceSync(r.ctx, letter).FirstErr())
	}
}

func recordSamples(t *testing.T, r release) {
	rig := newRig(t)
	rig.spoolThree(r.program(t))
	check(t, os.RemoveAll(r.sample("state")))
	check(t, os.CopyFS(r.sample("state"), os.DirFS(rig.state())))
	write(t, r.sample("audit.jsonl"), read(t, rig.dir, "audit.jsonl"))

	rig.createLetterTopic()
	rig.start(r.program(t))
	rig.awaitSpool(0)
	topic := storedTopic{Positions: map[string]storedPosition{}}
	for _, letter := range rig.wantRecords(letterTopic, "one two three") {
		l := storedLetter{Value: string(letter.Value)}
		for _, h := range letter.Headers {
			l.Headers = append(l.Headers, [2]string{h.Key, string(h.Value)})
		}
		topic.Letters = append(topic.Letters, l)
	}

	admin := kadm.NewClient(redrive(t, r.program(t), storedTopic{Letters: topic.Letters[:1]}).client)
	groups, err := admin.ListGroups(t.Context())
	check(t, err)
	for group := range groups {
		offsets, err := admin.FetchOffsets(t.Context(), group)
		check(t, err)
		topic.Positions[group] = storedPosition{offsets[letterTopic][0].At, offsets[letterTopic][0].Metadata}
	}
	text, err := json.Marshal(topic)
	check(t, err)
	write(t, r.sample("letters.json"), string(text)+"\n")
}
