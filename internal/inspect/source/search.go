package source

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
)

// Record is the record to search for. Topic is a name, or an id in Kafka's form with 22 characters.
type Record struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// kafkaRecord matches the form in which Kafka's clients and Spring log a record.
var kafkaRecord = regexp.MustCompile(`^([^/]+)[-/](\d+)@(\d+)$`)

// ParseRecord parses TOPIC/PARTITION/OFFSET or TOPIC-PARTITION@OFFSET.
func ParseRecord(text string) (Record, error) {
	text = kafkaRecord.ReplaceAllString(strings.TrimSpace(text), "$1/$2/$3")
	if parts := strings.Split(text, "/"); len(parts) == 3 && parts[0] != "" {
		partition, err1 := strconv.ParseUint(parts[1], 10, 31)
		offset, err2 := strconv.ParseUint(parts[2], 10, 63)
		if err1 == nil && err2 == nil {
			return Record{parts[0], int32(partition), int64(offset)}, nil
		}
	}
	return Record{}, errors.New("write TOPIC/PARTITION/OFFSET, as in orders/3/1048, or orders-3@1048")
}

// String returns the form that ParseRecord reads.
func (r Record) String() string { return fmt.Sprintf("%s/%d/%d", r.Topic, r.Partition, r.Offset) }

// Search finds the lines about one record, in whatever order they come. It searches the raw bytes, and leaves parsing
// to the caller, because most lines are about other records.
type Search struct {
	record  Record
	blocks  sync.Pool
	damaged []coverage.Gap

	mu     sync.Mutex
	found  finding
	limits limitlog.Reports
}

// finding has the results of one searcher.
type finding struct {
	lines   [][]byte          // about the record, or about the log itself
	unnamed []unnamed         // lines that may be about the record: the name of their topic was not known yet
	ids     map[string]bool   // ids of the topic
	runs    map[string][]*run // by stream id
	counts  map[string]int    // highest delivery counts by group
	served  map[groupStream]bool

	servedUnnamed map[unnamedGroup]bool
	unanswered    [][]byte // acknowledgements of any records
}

// unnamedGroup is a group and a stream in a line that has only the id of its topic.
type unnamedGroup struct {
	id string
	groupStream
}

// groupStream is a group and a stream, both as the contents of JSON strings.
type groupStream struct{ group, stream string }

// unnamed is a line that has only the id of its topic.
type unnamed struct {
	id   string
	line []byte
}

func newFinding() finding {
	return finding{ids: map[string]bool{}, runs: map[string][]*run{}, counts: map[string]int{}, served: map[groupStream]bool{},
		servedUnnamed: map[unnamedGroup]bool{}}
}

// NewSearch returns a Search for r.
func NewSearch(r Record) *Search {
	l := &Search{record: r, blocks: sync.Pool{New: func() any { return new([]byte) }}, found: newFinding()}
	l.found.ids[r.Topic] = true
	return l
}

// GroupStreams returns, for each group, the streams with any of its lines about the record's topic.
func (l *Search) GroupStreams() map[string]map[string]bool {
	all := map[string]map[string]bool{}
	served := maps.Clone(l.found.served)
	for u := range l.found.servedUnnamed {
		if l.found.ids[u.id] {
			served[u.groupStream] = true
		}
	}
	for pair := range served {
		group := unquoted(pair.group)
		if all[group] == nil {
			all[group] = map[string]bool{}
		}
		all[group][unquoted(pair.stream)] = true
	}
	return all
}

// Unanswered returns the latest acknowledgements of any records that have got no response.
func (l *Search) Unanswered() [][]byte { return l.found.unanswered }

// HighestCounts returns the highest delivery count of each group that delivered any record more than twice.
func (l *Search) HighestCounts() map[string]int { return l.found.counts }

// Read searches a Source to its end.
func (l *Search) Read(source Source) error {
	blocks := make(chan *[]byte, 1)
	var searching sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		searching.Go(func() {
			s := newSearcher(l.record, l.addLimit)
			for b := range blocks {
				s.block(*b)
				l.blocks.Put(b)
			}
			l.merge(&s.finding)
		})
	}
	err := Each(source, func(b Batch) error {
		if b.Damaged != "" {
			l.damaged = append(l.damaged, coverage.DamagedFile(b.Damaged))
		}
		block := l.blocks.Get().(*[]byte)
		*block = append((*block)[:0], b.Lines...)
		if b.Missed > 0 {
			*block = append(*block, SkippedLine(b.Missed)...)
		}
		blocks <- block
		return nil
	})
	close(blocks)
	searching.Wait()
	return err
}

// addLimit sums up a line about a limit at once, because a limit repeats its line for as long as it lasts.
func (l *Search) addLimit(line []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limits.AddLine(line)
}

// Limits returns what the proxies have reported about their limits on deliveries.
func (l *Search) Limits() *limitlog.Reports { return &l.limits }

// merge adds the results of a searcher.
func (l *Search) merge(f *finding) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.found.lines = append(l.found.lines, f.lines...)
	l.found.unnamed = append(l.found.unnamed, f.unnamed...)
	l.found.unanswered = append(l.found.unanswered, f.unanswered...)
	for group, count := range f.counts {
		group = unquoted(group)
		l.found.counts[group] = max(l.found.counts[group], count)
	}
	maps.Copy(l.found.served, f.served)
	maps.Copy(l.found.servedUnnamed, f.servedUnnamed)
	for id := range f.ids {
		l.found.ids[id] = true
	}
	for stream, runs := range f.runs {
		l.found.runs[stream] = append(l.found.runs[stream], runs...)
	}
}

// Lines returns the lines that may be about the record or are about the log itself, in no particular order.
func (l *Search) Lines() [][]byte {
	lines := slices.Clone(l.found.lines)
	for _, u := range l.found.unnamed {
		if l.found.ids[u.id] {
			lines = append(lines, u.line)
		}
	}
	return lines
}
