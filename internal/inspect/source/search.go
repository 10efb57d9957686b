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
	"github.com/ackproxy/ackproxy/internal/util/panics"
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
			return Record{Topic: parts[0], Partition: int32(partition), Offset: int64(offset)}, nil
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
	found  searchResults
	limits limitlog.Reports
}

// searchResults has the results of one searcher.
type searchResults struct {
	lines [][]byte // about the record, or about the log itself
	// lines that may be about the record: the name of their topic was not known yet
	unnamed       []unnamedTopicLine
	topicIDs      map[string]bool        // ids of the topic
	seqRanges     map[string][]*seqRange // by stream id
	highestCounts map[string]int         // highest delivery counts by group
	served        map[groupStream]bool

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

// unnamedTopicLine is a line that has only the id of its topic.
type unnamedTopicLine struct {
	id   string
	line []byte
}

func newSearchResults() searchResults {
	return searchResults{
		topicIDs:      map[string]bool{},
		seqRanges:     map[string][]*seqRange{},
		highestCounts: map[string]int{},
		served:        map[groupStream]bool{},
		servedUnnamed: map[unnamedGroup]bool{},
	}
}

// NewSearch returns a Search for r.
func NewSearch(r Record) *Search {
	l := &Search{record: r, blocks: sync.Pool{New: func() any { return new([]byte) }}, found: newSearchResults()}
	l.found.topicIDs[r.Topic] = true
	return l
}

// GroupStreams returns, for each group, the streams with any of its lines about the record's topic.
func (search *Search) GroupStreams() map[string]map[string]bool {
	all := map[string]map[string]bool{}
	served := maps.Clone(search.found.served)
	for u := range search.found.servedUnnamed {
		if search.found.topicIDs[u.id] {
			served[u.groupStream] = true
		}
	}

	for pair := range served {
		group := unescapeJSONString(pair.group)
		if all[group] == nil {
			all[group] = map[string]bool{}
		}
		all[group][unescapeJSONString(pair.stream)] = true
	}
	return all
}

// Unanswered returns the latest acknowledgements of any records that have got no response.
func (search *Search) Unanswered() [][]byte { return search.found.unanswered }

// HighestCounts returns the highest delivery count of each group that delivered any record more than twice.
func (search *Search) HighestCounts() map[string]int { return search.found.highestCounts }

// Read searches a Source to its end.
func (search *Search) Read(source Source) error {
	var relay panics.Relay
	defer relay.Repanic()
	var searching sync.WaitGroup
	defer searching.Wait()
	blocks := make(chan *[]byte, 1)
	defer close(blocks)

	for range runtime.GOMAXPROCS(0) {
		searching.Go(func() {
			s := newSearcher(search.record, search.addLimitEvent)
			for b := range blocks {
				relay.Catch(func() { s.searchBlock(*b) })
				search.blocks.Put(b)
			}
			relay.Catch(func() { search.mergeResults(&s.searchResults) })
		})
	}

	return Each(source, func(b Batch) error {
		if b.Damaged != "" {
			search.damaged = append(search.damaged, coverage.DamagedFile(b.Damaged))
		}
		block := search.blocks.Get().(*[]byte)
		*block = append((*block)[:0], b.Lines...)
		if b.Missed > 0 {
			*block = append(*block, SkippedLine(b.Missed)...)
		}
		blocks <- block
		return nil
	})
}

// addLimitEvent sums up a line about a limit at once, because a limit repeats its line for as long as it lasts.
func (search *Search) addLimitEvent(line []byte) {
	search.mu.Lock()
	defer search.mu.Unlock()
	search.limits.AddLine(line)
}

// Limits returns what the proxies have reported about their limits on deliveries.
func (search *Search) Limits() *limitlog.Reports { return &search.limits }

// mergeResults adds the results of a searcher.
func (search *Search) mergeResults(f *searchResults) {
	search.mu.Lock()
	defer search.mu.Unlock()

	search.found.lines = append(search.found.lines, f.lines...)
	search.found.unnamed = append(search.found.unnamed, f.unnamed...)
	search.found.unanswered = append(search.found.unanswered, f.unanswered...)

	for group, count := range f.highestCounts {
		group = unescapeJSONString(group)
		search.found.highestCounts[group] = max(search.found.highestCounts[group], count)
	}

	maps.Copy(search.found.served, f.served)
	maps.Copy(search.found.servedUnnamed, f.servedUnnamed)
	for id := range f.topicIDs {
		search.found.topicIDs[id] = true
	}

	for stream, seqRanges := range f.seqRanges {
		search.found.seqRanges[stream] = append(search.found.seqRanges[stream], seqRanges...)
	}
}

// Lines returns the lines that may be about the record or are about the log itself, in no particular order.
func (search *Search) Lines() [][]byte {
	lines := slices.Clone(search.found.lines)
	for _, u := range search.found.unnamed {
		if search.found.topicIDs[u.id] {
			lines = append(lines, u.line)
		}
	}
	return lines
}
