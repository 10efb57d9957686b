package story

import (
	"slices"
	"strings"
	"time"
)

// Log has general facts about the log.
type Log struct {
	End           time.Time      // time of its last line
	Streams       []Stream       // that were read
	Lacks         []Lack         // in addition to those that control events report
	HighestCounts map[string]int // highest delivery count of any record, by group; may be nil
	// GroupStreams has, for each group, the streams with any of its events about the record's topic. It may be nil.
	GroupStreams map[string]map[string]bool
	// Sink is the start of the name of the sink that was read, such as "kafka:", if the lines that it has lost are not
	// among Lacks.
	Sink string
}

// Stream is the part of one process's log that was read.
type Stream struct {
	ID       string
	From, To time.Time
}

// Lack is a gap in the log. Zero times are unknown: with From alone, the gap lasts until now.
type Lack struct {
	What   string    `json:"what"`
	From   time.Time `json:"from,omitzero"`
	To     time.Time `json:"to,omitzero"`
	Proxy  string    `json:"proxy,omitempty"` // whose events are missing; empty means any proxy's
	Stream string    `json:"-"`               // narrows Proxy to one of its processes; may be empty
	Groups []string  `json:"-"`               // whose events may be missing; nil means any group's
}

// ProxyOf returns the name of the proxy that wrote a stream.
func ProxyOf(stream string) string {
	if slash := strings.LastIndexByte(stream, '/'); slash >= 0 {
		return stream[:slash]
	}
	return stream
}

// Proxies returns the sorted names of the proxies whose logs were read.
func (l *Log) Proxies() []string {
	names := []string{}
	for _, s := range l.Streams {
		names = append(names, ProxyOf(s.ID))
	}
	slices.Sort(names)
	return slices.Compact(names)
}
