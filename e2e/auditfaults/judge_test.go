//go:build linux

package auditfaults

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/inspect/verify"
)

// excuseAll applies "What is still lost" to all that a pod has forwarded so far.
func (w *world) excuseAll(p *pod, why string) {
	w.vanished = true
	for _, a := range w.ledger {
		if a.pod == p {
			a.excuse = why
		}
	}
}

func (w *world) errorf(l log, format string, args ...any) {
	w.t.Helper()
	text := fmt.Sprintf("seed %d, %s: %s", w.seed, l, fmt.Sprintf(format, args...))
	if w.t.Failed() { // most later errors follow from the first
		w.tellStory("%s", text)
		return
	}
	w.t.Error(strings.ReplaceAll(text, w.dir+"/", ""))
}

func (w *world) judge(l log) {
	var lines, expired []*line
	if l.path == "" {
		lines = w.readTopic()
	} else {
		lines = w.readFiles(l.files())
		names, _ := filepath.Glob(filepath.Join(w.dir, "expired", filepath.Base(l.path)+"*"))
		expired = w.readFiles(names)
	}
	w.seen.add("logs", 1)
	w.seen.add("lines", len(lines))
	w.checkLedger(l, slices.Concat(expired, lines))
	if len(lines) == 0 {
		return
	}
	w.checkRepeats(l, lines)
	whole := w.checkLosses(l, lines, len(expired) > 0)
	w.checkPeriod(l, lines)
	w.checkEdits(l, lines, whole)
	if l.path == "" {
		w.checkExpiry(l, lines)
	}
}

// checkLedger checks the first invariant.
func (w *world) checkLedger(l log, lines []*line) {
	logged := map[int64]bool{}
	var gaps []*line
	counted := uint64(0)
	for _, line := range byID(lines) {
		for _, asked := range line.Ack.Asked {
			logged[asked.First] = true
		}
		if c := line.Control; c.Kind == "suppressed" || c.Kind == "gap" && (c.Sink == "" || c.Sink == l.sink) {
			gaps = append(gaps, line)
			counted += c.Lost["share.ack"]
		}
	}
	var absent, outside []int64
	for _, a := range w.ledger {
		if !slices.Contains(l.pods, a.pod) {
			continue
		}
		w.seen.add("acks", 1)
		switch {
		case logged[a.id]:
		case a.excuse != "":
			w.seen.add("acks-excused", 1)
		default:
			absent = append(absent, a.id)
			at := a.requested.Truncate(time.Microsecond)
			if !slices.ContainsFunc(gaps, func(g *line) bool { return !at.Before(g.Control.From) && !at.After(g.Control.To) }) {
				outside = append(outside, a.id)
			}
		}
	}
	w.seen.add("acks-in-gaps", len(absent))
	if uint64(len(absent)) > counted {
		w.errorf(l, "invariant 1: %d acknowledgements have no line (%d to %d), and gap lines count %d", len(absent), absent[0], absent[len(absent)-1], counted)
	} else if len(outside) > 0 { // verification of a period relies on the times of a gap
		w.errorf(l, "invariant 1: %d acknowledgements without a line (%d to %d) are outside the times of all gap lines", len(outside), outside[0], outside[len(outside)-1])
	}
}

// checkRepeats checks that only the end of a process makes standard output repeat lines. Verification allows them there.
func (w *world) checkRepeats(l log, lines []*line) {
	if l.path == "" || strings.HasPrefix(l.sink, "file:") {
		return
	}
	repeats := 0
	for i := 1; i < len(lines); i++ {
		if lines[i].Stream.ID == lines[i-1].Stream.ID && lines[i].Stream.Seq <= lines[i-1].Stream.Seq {
			repeats++
		}
	}
	w.seen.add("repeats-after-a-restart", repeats)
	if restarts := l.pods[0].runs - 1; repeats > restarts {
		w.errorf(l, "lines are repeated at %d places, after %d restarts", repeats, restarts)
	}
}

// verify verifies files, or else a topic. If export is not nil, it gets the export.
func (w *world) verify(files []string, topic string, o verify.Options, export *bytes.Buffer) (verify.Report, error) {
	o.Keys = w.keys
	ctx := w.context()
	var source verify.Source
	if files != nil {
		opened, err := verify.OpenFiles(files, nil, func(string) {})
		if err != nil {
			return verify.Report{}, err
		}
		defer opened.Close()
		source = opened
	} else {
		t, err := kafkalog.Open(topic, []kgo.Opt{kgo.SeedBrokers(w.broker.ListenAddrs()...), kgo.MetadataMinAge(10 * time.Millisecond)})
		w.must(err)
		defer t.Close()
		source, err = verify.OpenTopic(ctx, t)
		if err != nil {
			return verify.Report{}, err
		}
	}
	v := verify.New(o)
	if err := source.Feed(ctx, v); err != nil {
		return verify.Report{}, err
	}
	report := v.Finish()
	if export == nil {
		return report, nil
	}
	_, err := v.Export(ctx, source, export)
	return report, err
}

func (w *world) verifyLog(l log, o verify.Options, export *bytes.Buffer) verify.Report {
	var files []string
	if l.path != "" {
		files = l.files()
	}
	report, err := w.verify(files, topic, o, export)
	w.must(err)
	return report
}

func (w *world) verifyExport(export *bytes.Buffer, o verify.Options) verify.Report {
	name := filepath.Join(w.dir, "export")
	w.must(os.WriteFile(name, export.Bytes(), 0o600))
	report, err := w.verify([]string{name}, "", o, nil)
	w.must(err)
	return report
}

// noFalseAlarm checks that a log which nobody has edited has no other problem than a reported loss. Only a journal that has
// vanished can take lines with it, and the gap line that would have counted them.
func (w *world) noFalseAlarm(l log, when string, r verify.Report) {
	w.t.Helper()
	for _, p := range r.Problems {
		if p.Kind != verify.Lost && (p.Kind != verify.Missing || !w.vanished) {
			w.errorf(l, "invariant 2, %s: %s: %s: %s", when, p.Kind, p.Place, p.Text)
			return
		}
	}
}

func (w *world) judgeRunning(l log) {
	var files []string
	if l.path != "" {
		files = l.files()
		if files == nil {
			return
		}
	}
	report, err := w.verify(files, topic, verify.Options{}, nil)
	if kafkalog.IsTopicMissing(err) {
		return
	}
	w.must(err)
	// A gap line can come a moment after the lines that follow its hole. checkLosses looks for it.
	report.Problems = slices.DeleteFunc(report.Problems, func(p verify.Problem) bool {
		if p.Kind == verify.Missing {
			w.missedEarlier[l.String()] = append(w.missedEarlier[l.String()], p)
		}
		return p.Kind == verify.Missing
	})
	w.noFalseAlarm(l, "while the proxies run", report)
}

// evidence returns the gap lines whose lines this log lacks, and the events that were dropped for all sinks.
func evidence(l log, lines []*line) (losses []*line, dropped uint64) {
	present := byID(lines)
	seen := map[string]bool{} // the run after a crash can repeat a gap line
	for _, g := range present {
		c := g.Control
		if c.Kind != "gap" {
			continue
		}
		content := fmt.Sprint(cmp.Or(g.RecoveredFrom, g.Stream.ID), c)
		repeated := seen[content]
		seen[content] = true
		switch {
		case repeated:
		case c.Sink == "":
			for _, n := range c.Lost {
				dropped += n
			}
		case c.Sink != l.sink:
		case c.First == 0:
			losses = append(losses, g)
		default:
			for seq := c.First; seq <= c.Last; seq++ {
				if present[lineID{cmp.Or(g.RecoveredFrom, g.Stream.ID), seq}] == nil {
					losses = append(losses, g)
					break
				}
			}
		}
	}
	return losses, dropped
}

// checkLosses checks the second invariant for the whole log and its export.
func (w *world) checkLosses(l log, lines []*line, expired bool) verify.Report {
	var export bytes.Buffer
	report := w.verifyLog(l, verify.Options{}, &export)
	losses, dropped := evidence(l, lines)
	w.seen.add("gap-lines", len(losses))
	present := byID(lines)
	for _, p := range w.missedEarlier[l.String()] {
		w.seen.add("missing-before-its-gap-line", 1)
		counted := slices.ContainsFunc(losses, func(g *line) bool {
			return cmp.Or(g.RecoveredFrom, g.Stream.ID) == p.Stream && g.Control.First <= p.Seq && p.Seq <= g.Control.Last
		})
		if (!counted || present[lineID{p.Stream, p.Seq}] != nil) && !w.vanished && !expired {
			w.errorf(l, "invariant 2, while the proxies ran: %s: %s", p.Place, p.Text)
		}
	}
	for when, r := range map[string]verify.Report{"at the end": report, "in the export": w.verifyExport(&export, verify.Options{})} {
		w.noFalseAlarm(l, when, r)
		reported := slices.ContainsFunc(r.Problems, func(p verify.Problem) bool { return p.Kind == verify.Lost })
		if reported != (losses != nil) && !w.vanished || losses != nil && r.Lost == 0 {
			w.errorf(l, "invariant 2, %s: %d gap lines show a loss, and verify counts %d lost events: %+v", when, len(losses), r.Lost, r.Problems)
		}
		if r.Dropped != dropped {
			w.errorf(l, "invariant 2, %s: gap lines count %d dropped events, and verify counts %d", when, dropped, r.Dropped)
		}
		if r.Lines != int64(len(byID(lines))) {
			w.errorf(l, "%s, verify counts %d of %d lines", when, r.Lines, len(byID(lines)))
		}
		if w.calm && !expired && dropped == 0 && r.DoubtCount > 0 {
			w.errorf(l, "invariant 2, %s: a doubt without any fault: %s", when, r.Doubts[0].Text)
		}
	}
	return report
}

// checkPeriod checks the second invariant for a period that cuts the runs anywhere, and for its export.
func (w *world) checkPeriod(l log, lines []*line) {
	times := []time.Time{choose(w.picks, lines...).at(), choose(w.picks, lines...).at()}
	slices.SortFunc(times, time.Time.Compare)
	o := verify.Options{Since: times[0], Until: times[1].Add(time.Microsecond)}
	when := fmt.Sprintf("from %s until %s", o.Since.Format(time.RFC3339Nano), o.Until.Format(time.RFC3339Nano))
	var export bytes.Buffer
	report := w.verifyLog(l, o, &export)

	exported := byID(parseLines("", export.Bytes()))
	inPeriod := int64(0)
	for id, line := range byID(lines) {
		if line.at().Before(o.Since) || !line.at().Before(o.Until) {
			continue
		}
		inPeriod++
		if exported[id] == nil || !bytes.Equal(exported[id].text, line.text) {
			w.errorf(l, "the export %s lacks %v", when, id)
			return
		}
	}
	losses, _ := evidence(l, lines)
	lost := slices.ContainsFunc(losses, func(g *line) bool { return !g.Control.To.Before(o.Since) && g.Control.From.Before(o.Until) })
	copied := w.verifyExport(&export, o)
	for when, r := range map[string]verify.Report{when: report, "in the export " + when: copied} {
		w.noFalseAlarm(l, when, r)
		if r.Lines != inPeriod || r.Verified != report.Verified || (r.Lost > 0) != lost {
			w.errorf(l, "invariant 2, %s: %d of %d lines (%d verified, %d in the log), %d lost events; evidence of a loss: %v", when, r.Lines, inPeriod, r.Verified, report.Verified, r.Lost, lost)
		}
	}
	unlimited := w.verifyExport(&export, verify.Options{})
	w.noFalseAlarm(l, "without a period, in the export "+when, unlimited)
	if w.calm && report.Dropped+unlimited.Dropped == 0 {
		for _, d := range slices.Concat(report.Doubts, copied.Doubts, unlimited.Doubts) {
			w.errorf(l, "invariant 2, %s: a doubt without any fault: %s", when, d.Text)
		}
	}
}

// checkExpiry removes the oldest records of some partitions.
func (w *world) checkExpiry(l log, lines []*line) {
	c := w.client()
	defer c.Close()
	var offsets kadm.Offsets
	for range 1 + w.picks.IntN(3) {
		r := choose(w.picks, lines...).record
		offsets.AddOffset(topic, r.Partition, r.Offset+1, -1)
	}
	_, err := kadm.NewClient(c).DeleteRecords(w.context(), offsets)
	w.must(err)
	var export bytes.Buffer
	report := w.verifyLog(l, verify.Options{}, &export)
	w.noFalseAlarm(l, "after expiry", report)
	if losses, _ := evidence(l, lines); losses != nil && report.Lost == 0 {
		w.errorf(l, "invariant 2: expiry hides a loss")
	}
	if report.Lines > 0 {
		copied := w.verifyExport(&export, verify.Options{})
		w.noFalseAlarm(l, "in the export after expiry", copied)
		if copied.Lost != report.Lost {
			w.errorf(l, "invariant 2: after expiry, %d events are lost, and %d in the export", report.Lost, copied.Lost)
		}
	}
}

// verifiedLines returns the lines whose digest has all its lines, and of those the ones away from the ends of their run.
func verifiedLines(lines []*line) (all, inner []*line) {
	present := byID(lines)
	first, last := map[string]uint64{}, map[string]uint64{}
	for id := range present {
		first[id.stream] = min(id.seq, cmp.Or(first[id.stream], id.seq))
		last[id.stream] = max(id.seq, last[id.stream])
	}
	for _, l := range lines {
		d := l.Control.Digest
		if d == nil {
			continue
		}
		var covered []*line
		for seq := d.First; seq <= d.Last && present[lineID{d.Of, seq}] != nil; seq++ {
			covered = append(covered, present[lineID{d.Of, seq}])
		}
		if uint64(len(covered)) == d.Last-d.First+1 {
			all = append(all, covered...)
		}
	}
	for _, l := range all {
		if first[l.Stream.ID] < l.Stream.Seq && l.Stream.Seq < last[l.Stream.ID] {
			inner = append(inner, l)
		}
	}
	return all, inner
}

// checkEdits checks the third invariant.
func (w *world) checkEdits(l log, lines []*line, before verify.Report) {
	all, inner := verifiedLines(lines)
	if int64(len(byID(all))) > before.Verified {
		w.errorf(l, "%d lines have whole digests, and verify counts %d", len(byID(all)), before.Verified)
	}
	if len(all) > 0 {
		victim := choose(w.picks, all...)
		changed := victim.text
		for sum := sha256.Sum256(victim.text); [2]byte(sum[:]) == shortCheck(changed); { // or only the digest would be named
			changed = bytes.Replace(changed, []byte(`"version":"`), []byte(`"version":"x`), 1)
		}
		report, places := w.verifyEdited(l, lines, victim, changed)
		w.seen.add("edits", 1)
		if !slices.ContainsFunc(report.Problems, func(p verify.Problem) bool { return p.Kind == verify.Changed && slices.Contains(places, p.Place) }) {
			w.errorf(l, "invariant 3: the change at %s is not named: %+v", places, report.Problems)
		}
	}
	if len(inner) > 0 {
		victim := choose(w.picks, inner...)
		report, _ := w.verifyEdited(l, lines, victim, nil)
		w.seen.add("removals", 1)
		if !slices.ContainsFunc(report.Problems, func(p verify.Problem) bool {
			return (p.Kind == verify.Missing || p.Kind == verify.Lost) && p.Stream == victim.Stream.ID && p.Seq == victim.Stream.Seq && p.Place != ""
		}) {
			w.errorf(l, "invariant 3: the removal of %v is not named: %+v", victim.id(), report.Problems)
		}
	}
}

func shortCheck(text []byte) [2]byte {
	sum := sha256.Sum256(text)
	return [2]byte(sum[:])
}

// verifyEdited verifies a copy of a log in which a line is replaced, or removed if the replacement is nil. It returns the
// places of the line, which a sink may have got more than once.
func (w *world) verifyEdited(l log, lines []*line, victim *line, replacement []byte) (report verify.Report, places []string) {
	dir, err := os.MkdirTemp(w.dir, "edited-")
	w.must(err)
	var files []string
	copied := filepath.Base(dir)
	if l.path == "" {
		places = w.copyTopic(copied, lines, victim, replacement)
	} else {
		for _, name := range wholeFiles(l.files()) {
			to := filepath.Join(dir, filepath.Base(name))
			files = append(files, to)
			text := w.readText(name)
			if !bytes.Contains(text, victim.text) {
				w.must(os.Link(name, to))
				continue
			}
			for _, same := range lines {
				if same.id() == victim.id() && same.file == name {
					places = append(places, fmt.Sprint(to, ":", same.number))
				}
			}
			w.must(os.WriteFile(to, bytes.ReplaceAll(text, victim.text, replacement), 0o600))
		}
	}
	report, err = w.verify(files, copied, verify.Options{}, nil)
	w.must(err)
	return report, places
}

func (w *world) copyTopic(name string, lines []*line, victim *line, replacement []byte) (places []string) {
	c := w.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer c.Close()
	_, err := kadm.NewClient(c).CreateTopic(w.context(), topicPartitions, 1, nil, name)
	w.must(err)
	var records []*kgo.Record
	offsets := map[int32]int{}
	for _, l := range lines {
		r := &kgo.Record{Topic: name, Partition: l.record.Partition, Value: l.text, Timestamp: l.record.Timestamp}
		if l.id() == victim.id() {
			r.Value = replacement
			places = append(places, fmt.Sprintf("%s/%d/%d", name, r.Partition, offsets[r.Partition]))
		}
		if r.Value != nil {
			records = append(records, r)
			offsets[r.Partition]++
		}
	}
	w.must(c.ProduceSync(w.context(), records...).FirstErr())
	return places
}
