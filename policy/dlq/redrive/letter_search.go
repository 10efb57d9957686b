package redrive

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy"
)

// Search finds a text in the keys, values, headers and messages of dead letters, whatever its case. A text that is a
// filter, such as header.tenant=acme, also finds what that selects. It is safe for concurrent use, but only one
// goroutine may call Continue.
type Search struct {
	index   *LetterIndex
	decoder ValueDecoder
	text    spellings
	filter  Filter

	mu   sync.Mutex
	hits SearchHits
}

// SearchHits is what a Search has found so far.
type SearchHits struct {
	// Seen is that of the latest view that was searched to its end. IsComplete says that there is one.
	Seen        uint32
	IsComplete  bool
	HasFilter   bool  // the text was also used as a filter
	Done, Total int   // dead letters
	Cause       error // why the first undecodable value was not searched

	found, undecodable, withoutPayload, searched letterSet
}

// letterSet has a bit for each number of a dead letter.
type letterSet []uint64

func (s letterSet) has(number uint32) bool {
	return int(number/64) < len(s) && s[number/64]&(1<<(number%64)) != 0
}

func (s *letterSet) add(number uint32) {
	if lacking := int(number/64) + 1 - len(*s); lacking > 0 {
		*s = append(*s, make(letterSet, lacking)...)
	}
	(*s)[number/64] |= 1 << (number % 64)
}

// NewSearch returns a search that has found nothing yet. The text must not be empty.
func (x *LetterIndex) NewSearch(text string, decoder ValueDecoder) *Search {
	s := &Search{index: x, decoder: decoder, text: newSpellings(text)}
	if filter, err := ParseFilter([]string{strings.Replace(text, " = ", "=", 1)}); err == nil && !filter.NeedsHistory() {
		s.filter = filter
	}
	return s
}

// Hits returns a copy of what was found so far.
func (s *Search) Hits() *SearchHits {
	s.mu.Lock()
	defer s.mu.Unlock()

	hits := s.hits
	hits.HasFilter = len(s.filter.terms) > 0
	hits.found = slices.Clone(hits.found)
	hits.undecodable = slices.Clone(hits.undecodable)
	hits.withoutPayload = slices.Clone(hits.withoutPayload)
	hits.searched = nil
	return &hits
}

// searchers is the number of partitions that are searched at once, so that one is checked while another is fetched.
const searchers = 3

// Continue searches the dead letters of a view that it has not searched before.
func (s *Search) Continue(ctx context.Context, view *LetterView) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var wg sync.WaitGroup
	parts := make(chan []uint32)
	for range searchers {
		wg.Go(func() {
			checker := s.newChecker(ctx)
			for numbers := range parts {
				if err := checker.searchPart(view, numbers); err != nil {
					cancel(err)
				}
			}
		})
	}
	for _, part := range s.findUnsearchedParts(view) {
		if ctx.Err() == nil {
			parts <- part
		}
	}
	close(parts)
	wg.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.hits.Seen = view.Seen
	s.hits.IsComplete = true
	s.hits.Done = s.hits.Total
	return nil
}

// findUnsearchedParts cuts the partitions into parts, the newest first, since people look for recent failures.
func (s *Search) findUnsearchedParts(view *LetterView) (parts [][]uint32) {
	const partLetters = 20_000
	s.mu.Lock()
	defer s.mu.Unlock()

	s.hits.Total = 0
	s.hits.Done = 0
	for _, numbers := range view.numbers {
		s.hits.Total += len(numbers)
		for part := range slices.Chunk(numbers, partLetters) {
			first := slices.IndexFunc(part, func(number uint32) bool { return !s.hits.searched.has(number) })
			if first < 0 {
				first = len(part)
			} else {
				parts = append(parts, part[first:])
			}
			s.hits.Done += first
		}
	}

	newestOf := func(part []uint32) time.Time { return time.UnixMilli(view.letters.at(part[len(part)-1]).failedAtMs) }
	slices.SortFunc(parts, func(a, b []uint32) int { return newestOf(b).Compare(newestOf(a)) })
	return parts
}

// searchChecker is the state of one goroutine of a search.
type searchChecker struct {
	*Search
	ctx       context.Context
	filter    Filter
	topics    map[string]*kafkaread.Topic
	noHistory catalog
}

func (s *Search) newChecker(ctx context.Context) *searchChecker {
	c := &searchChecker{Search: s, ctx: ctx, topics: map[string]*kafkaread.Topic{}}
	if len(s.filter.terms) > 0 { // its copies would share what it could not decode
		c.filter, _ = ParseFilter([]string{s.filter.terms[0].text})
		c.filter.SetDecoder(ctx, s.decoder)
	}
	return c
}

func (c *searchChecker) searchPart(view *LetterView, numbers []uint32) error {
	place := view.letters.at(numbers[0]).place
	return c.index.readLetters(c.ctx, view, c.topics, place, numbers, fetchBytes, func(number uint32, record *kgo.Record) {
		isFound, err := c.check(record)
		if c.ctx.Err() != nil { // the decoder was interrupted
			return
		}

		c.mu.Lock()
		defer c.mu.Unlock()
		c.hits.searched.add(number)
		c.hits.Done++
		switch {
		case isFound:
			c.hits.found.add(number)
		case err != nil:
			c.hits.undecodable.add(number)
			if c.hits.Cause == nil {
				c.hits.Cause = err
			}
		case view.letters.at(number).payloadRank == 0:
			c.hits.withoutPayload.add(number)
		}
	})
}

// check returns an error if the value could not be decoded.
func (c *searchChecker) check(record *kgo.Record) (isFound bool, err error) {
	if len(c.filter.terms) > 0 {
		dead := c.noHistory.parseDeadLetter(record, "")
		isFound = dead != nil && c.filter.matchesDeadLetter(dead, time.Now())
		if err := c.filter.values.takeCause(); isFound || isValueKey(c.filter.terms[0].key) {
			return isFound, err
		}
	}

	value, err := c.decoder.SearchText(c.ctx, record.Value)
	if err == nil && c.text.isIn(value) {
		return true, nil
	}
	key, keyErr := c.decoder.SearchText(c.ctx, record.Key)
	if keyErr != nil {
		key = record.Key
	}
	return c.text.isIn(key) || c.isInHeaders(record), err
}

// isInHeaders leaves out the ids, offsets and times of the dead letter, in which any number is found by chance.
func (c *searchChecker) isInHeaders(record *kgo.Record) bool {
	isInValue := func(h kgo.RecordHeader) bool { return c.text.isIn(h.Value) }
	if !slices.ContainsFunc(record.Headers, isInValue) { // spares the parsing
		return false
	}

	payload := newPayload(record)
	isInOwnValue := func(h policy.RecordHeader) bool { return c.text.isIn(h.Value) }
	return c.text.isIn([]byte(payload.Message)) || slices.ContainsFunc(payload.Headers, isInOwnValue)
}
