package timeline

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// Series is a table over time.
type Series struct {
	Columns []time.Time `json:"columns"` // when each begins
	StepMs  int64       `json:"step_ms"`
	Until   time.Time   `json:"until"` // the end of the last column
	Rows    []Row       `json:"rows"`
	Context []string    `json:"context,omitempty"` // sentences about the group's clients, settings and neighbours
}

// Row is a row of a Series. Detail and Label may have any text that a client has chosen.
type Row struct {
	Name   string   `json:"name"`
	Detail string   `json:"detail,omitempty"`
	Title  string   `json:"title"` // Name and Detail for a person
	By     string   `json:"by,omitempty"`
	Label  string   `json:"label,omitempty"`
	Values []*int64 `json:"values"` // nil where nothing was recorded

	measure    *Measure
	events     int64
	subjects   []Subject
	topicName  string // for a row by partition
	rule       string // for Policy
	shortLabel string // Label without the name of the proxy, if the client id is in it
}

// Series returns the rows of a Recorder from Columns. topics has the names of the topics to show, by their ids.
func (r *Recorder) Series(topics map[string]string) *Series {
	s := &Series{StepMs: r.width.Milliseconds(), Until: r.last.Std().UTC(), Rows: []Row{}}
	for at := r.first; at <= r.last; at = at.Add(r.width) {
		s.Columns = append(s.Columns, at.Std().UTC())
	}

	keys := slices.SortedFunc(maps.Keys(r.rows), func(a, b Key) int {
		x := a.Of.Value()
		y := b.Of.Value()
		return cmp.Or(a.Measure.order-b.Measure.order, cmp.Compare(a.Detail, b.Detail), cmp.Compare(y.By, x.By),
			cmp.Compare(x.Proxy, y.Proxy), cmp.Compare(x.ClientID, y.ClientID), cmp.Compare(x.Host, y.Host),
			cmp.Compare(topics[x.Topic], topics[y.Topic]), cmp.Compare(x.Topic, y.Topic),
			cmp.Compare(x.Partition, y.Partition), cmp.Compare(x.Broker, y.Broker))
	})

	label := newSubjectLabeller(keys, topics)
	for _, k := range keys {
		of := k.Of.Value()
		one := Row{
			Name:       k.Measure.name,
			Detail:     k.Detail,
			By:         of.By,
			Label:      label(of, true),
			shortLabel: label(of, false),
			topicName:  topics[of.Topic],
			measure:    k.Measure,
			rule:       k.Rule,
			subjects:   []Subject{of},
		}

		one.Values, one.events = r.columnValues(k, len(s.Columns))
		// That nothing arrives or waits is worth a row.
		showsZero := k.Measure.aggregate >= aggregateMedian || k.Measure == Arrived || k.Measure == Lag

		shown := slices.ContainsFunc(one.Values, func(n *int64) bool { return n != nil && (*n != 0 || showsZero) })
		if shown && (of.Topic == "" || topics[of.Topic] != "") {
			s.Rows = append(s.Rows, one)
		}
	}

	return s
}

func (r *Recorder) columnValues(k Key, columns int) (values []*int64, events int64) {
	values = make([]*int64, columns)
	for i := 0; i < columns && k.Measure.aggregate == aggregateGauge; i++ {
		values[i] = new(int64)
	}

	for _, c := range r.rows[k].cells {
		column := int(c.start.Sub(r.first) / r.width)
		events += c.events
		switch {
		case k.Measure.aggregate == aggregateGauge: // it returns to 0 in the end, so the later changes tell its value
			for i := range min(column, columns) {
				*values[i] -= c.value
			}
		case column < 0 || column >= columns:
		case k.Measure.aggregate == aggregateMedian:
			values[column] = roundToMillis(c.times.Quantile(0.5))
		case k.Measure.aggregate == aggregateMax:
			values[column] = roundToMillis(micros.Duration(c.value))
		default:
			values[column] = &c.value
		}
	}

	return values, events
}

func roundToMillis(d micros.Duration) *int64 {
	return new(int64(math.Round(float64(d) / float64(micros.Millisecond))))
}

func valueOrZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}

// newSubjectLabeller returns a function that names a subject with no more words than tell it from the others.
func newSubjectLabeller(keys []Key, topics map[string]string) func(s Subject, namesProxy bool) string {
	clients := map[string]bool{}
	hosts := map[[2]string]string{}
	severalHosts := map[[2]string]bool{}
	for _, k := range keys {
		s := k.Of.Value()
		pod := [2]string{s.Proxy, s.ClientID}
		clients[s.ClientID] = true
		if s.Host != "" {
			severalHosts[pod] = severalHosts[pod] || cmp.Or(hosts[pod], s.Host) != s.Host
			hosts[pod] = s.Host
		}
	}

	delete(clients, "")
	return func(s Subject, namesProxy bool) string {
		switch {
		case s.Topic != "" && s.Broker >= 0:
			return fmt.Sprintf("%s/%d (broker %d)", topics[s.Topic], s.Partition, s.Broker)
		case s.Topic != "":
			return fmt.Sprintf("%s/%d", topics[s.Topic], s.Partition)
		case s.By == ByBroker && s.Broker >= 0:
			return fmt.Sprint("broker ", s.Broker)
		}

		label := cmp.Or(s.Proxy, s.By)
		if len(clients) > 1 && s.ClientID != "" {
			label = s.ClientID
			if namesProxy {
				label += " on " + cmp.Or(s.Proxy, s.By)
			}
		}
		if severalHosts[[2]string{s.Proxy, s.ClientID}] {
			label += " at " + s.Host
		}
		return label
	}
}

// WithoutProxyNames returns a copy for a log with only one proxy, whose name need not follow each client id.
func (s *Series) WithoutProxyNames() *Series {
	short := *s
	short.Rows = slices.Clone(s.Rows)
	for i := range short.Rows {
		short.Rows[i].Label = short.Rows[i].shortLabel
	}
	return &short
}

// SetTitles gives each row its Title, once the details are complete.
func (s *Series) SetTitles() {
	for i := range s.Rows {
		s.Rows[i].Title = s.Rows[i].title()
	}
}

// Is reports whether the row has a measure.
func (r *Row) Is(m *Measure) bool { return r.measure == m }

// Total adds up the rows of a count, or returns nil if there are none. Rows by pod and by partition have the same
// records, so only one kind counts.
func (s *Series) Total(m *Measure, detail string) []*int64 {
	var rows []Row
	for _, r := range s.Rows {
		isSameKind := rows == nil || r.By == rows[0].By
		if r.measure == m && r.Detail == detail && isSameKind {
			rows = append(rows, r)
		}
	}
	if rows == nil {
		return nil
	}
	return combineByColumn(rows, sumOf).Values
}

// ColumnsWithRule returns the columns in which a rule was applied to acknowledgements.
func (s *Series) ColumnsWithRule(rule string) (columns []time.Time) {
	for i, start := range s.Columns {
		if slices.ContainsFunc(s.Rows, func(r Row) bool {
			return r.rule == rule && r.Values[i] != nil
		}) {
			columns = append(columns, start)
		}
	}
	return columns
}
