package report

import (
	"bytes"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	blockBytes = 256 << 10
	// maxParsers is about as many as the one goroutine of the analysis can keep up with.
	maxParsers = 8
	maxNames   = 4096
)

// selection says which lines are worth parsing.
type selection struct {
	group, topic string
	from, until  time.Time // may be zero
}

// parsedLine is a line in one of three states: damaged, parsed, or skipped.
type parsedLine struct {
	damaged bool
	event   *story.Event

	skipped      ledger.SkippedEvent
	group, topic string // set for the first skipped delivery from a partition
}

// block is the unit of work. One goroutine has it at a time.
type block struct {
	text   []byte
	lines  []parsedLine
	events []*story.Event // memory for lines
	parsed chan struct{}  // one token
}

// pipeline parses lines on several processors, and applies them on one, in their order.
type pipeline struct {
	filling                *block
	free, toParse, toApply chan *block
	running                sync.WaitGroup
}

// startPipeline returns a pipeline that the caller must finish.
func startPipeline(wanted selection, apply func(*parsedLine)) *pipeline {
	parsers := min(runtime.GOMAXPROCS(0), maxParsers)
	blocks := 2*parsers + 2
	p := &pipeline{
		free:    make(chan *block, blocks),
		toParse: make(chan *block, blocks),
		toApply: make(chan *block, blocks),
	}

	for range blocks {
		p.free <- &block{parsed: make(chan struct{}, 1)}
	}

	p.filling = <-p.free
	for range parsers {
		p.running.Go(func() {
			parser := blockParser{selection: wanted, streams: map[string]string{}, targets: map[string]*target{}}
			for b := range p.toParse {
				parser.parseBlock(b)
				b.parsed <- struct{}{}
			}
		})
	}

	p.running.Go(func() {
		for b := range p.toApply {
			<-b.parsed
			for i := range b.lines {
				apply(&b.lines[i])
			}
			b.text = b.text[:0]
			p.free <- b
		}
	})
	return p
}

// addLines copies whole lines. The last may lack its end.
func (p *pipeline) addLines(lines []byte) {
	if len(lines) == 0 {
		return
	}
	if len(p.filling.text)+len(lines) > blockBytes {
		p.submitBlock()
	}
	p.filling.text = append(p.filling.text, lines...)
	if lines[len(lines)-1] != '\n' {
		p.filling.text = append(p.filling.text, '\n')
	}
}

func (p *pipeline) submitBlock() {
	p.toApply <- p.filling
	p.toParse <- p.filling
	p.filling = <-p.free
}

// flushAndWait returns when all lines are applied.
func (p *pipeline) flushAndWait() {
	p.submitBlock()
	close(p.toParse)
	close(p.toApply)
	p.running.Wait()
}

// blockParser is the state of one goroutine that parses.
type blockParser struct {
	selection
	streams map[string]string  // ids by their JSON
	targets map[string]*target // by their JSON
}

// target is what a blockParser knows about a partition of a group.
type target struct {
	group, topic string
	isUnselected bool
	delivered    bool     // a delivery from it was skipped
	clients      []string // the first few client ids of its deliveries, in JSON
}

func (t *target) addClientIfNew(line []byte) (wasAdded bool) {
	const maxClients = 8
	_, id, _ := bytes.Cut(line, []byte(`{"client_id":`))
	id, _, _ = bytes.Cut(id, []byte(`,"`))
	if len(t.clients) == maxClients || slices.ContainsFunc(t.clients, func(known string) bool {
		return known == string(id)
	}) {
		return false
	}
	t.clients = append(t.clients, string(id))
	return true
}

func (p *blockParser) parseBlock(b *block) {
	b.lines = b.lines[:0]
	events := 0
	selects := p.selection != selection{}
	for text := range bytes.Lines(b.text) {
		b.lines = append(b.lines, parsedLine{})
		line := &b.lines[len(b.lines)-1]
		if selects && p.skipIfUnselected(text, line) {
			continue
		}
		if events == len(b.events) {
			b.events = append(b.events, new(story.Event))
		}
		line.event = b.events[events]
		line.damaged = story.ParseInto(line.event, text) != nil
		events++
	}
}

// skipIfUnselected reports whether a line is certain not to be selected, and describes it if so.
func (p *blockParser) skipIfUnselected(text []byte, to *parsedLine) (wasSkipped bool) {
	line := auditline.Scan(text)
	at, ok := line.Time()
	hasTime := ok && at.UnixMicro() > 0
	if !hasTime || !line.Numbered || line.Control {
		return false
	}

	target := p.cachedTarget(&line)
	if target == nil {
		return false
	}

	old := false
	if at.Before(p.from) {
		written, _ := line.Written()
		old = written.Before(p.from)
	}

	late := !p.until.IsZero() && at.After(p.until) && !line.HasDeadLetters()
	if late && string(line.Type) == event.TypeAcquire && at.Sub(p.until) < time.Minute {
		return false // it tells which offsets belong to the time after the period
	}

	inPeriod := !old && !late
	if inPeriod && !target.isUnselected {
		return false
	}
	if inPeriod && line.IsUnansweredAck() {
		return false // its fetch may have taken records of any topic
	}
	if inPeriod && string(line.Type) == event.TypeAcquire && target.addClientIfNew(text) {
		return false // the timeline names the other readers of a topic
	}

	to.skipped = ledger.SkippedEvent{
		Stream:      p.cachedStreamID(&line),
		Seq:         line.Seq,
		At:          at,
		Group:       target.group,
		HasDelivery: line.HasDelivery(),
		Old:         old,
	}

	if !target.delivered && to.skipped.HasDelivery && string(line.Type) != event.TypeAck {
		to.group = target.group
		to.topic = target.topic
		target.delivered = true
	}
	return true
}

// cachedTarget returns nil for a line that is about no partition, or has an unusual form.
func (p *blockParser) cachedTarget(line *auditline.Line) *target {
	text := line.TargetText()
	if known := p.targets[string(text)]; known != nil || text == nil {
		return known
	}

	read, _ := line.Target()
	t := &target{group: auditline.Unquote(read.Group), topic: auditline.Unquote(read.Topic)}
	otherGroup := p.group != "" && t.group != p.group
	otherTopic := p.topic != "" && t.topic != "" && t.topic != p.topic && auditline.Unquote(read.TopicID) != p.topic
	t.isUnselected = otherGroup || otherTopic

	if len(p.targets) >= maxNames {
		clear(p.targets)
	}

	p.targets[string(text)] = t
	return t
}

func (p *blockParser) cachedStreamID(line *auditline.Line) string {
	id, known := p.streams[string(line.Stream)]
	if !known {
		if len(p.streams) >= maxNames {
			clear(p.streams)
		}
		id = line.StreamID()
		p.streams[string(line.Stream)] = id
	}
	return id
}
