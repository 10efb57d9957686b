// Package findings says what is wrong with share groups, from their audit log. It serves "ackproxy report", the live
// page and the metrics of "ackproxy live". docs/reference/report.md says what each finding means.
//
// An Analyzer reads each line once, and keeps four things:
//
//   - The deliveries that are open, or did not end plainly (deliveries.go). Package story has the rules for their state.
//   - A few bytes of history for each range of offsets (history.go). Ranges that were settled plainly join into one.
//   - Counts for each member, topic and interval of time (counts.go).
//   - The times in which each partition had deliveries (bursts.go).
//
// A delivery begins and ends in the log of one proxy, and a history does not depend on the order of its deliveries. So
// the logs of several proxies may be mixed or follow each other. limits.go keeps the memory bounded. Snapshot applies the
// rules (rules.go), of which each kind has a file, and answers three questions for each topic (checks.go).
package findings

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/sharelag"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Options select what an Analyzer looks at. The zero value selects everything.
type Options struct {
	// Since and Until limit the time. Earlier lines are not counted, but should be added: they tell how long a record has
	// been held, and which offsets are transaction markers.
	Since, Until time.Time
	Group        string
	Topic        string // a name or an id

	// Window is for a log without an end. Snapshot then forgets what is older than this, apart from records that are
	// still held.
	Window time.Duration
	// Sink is "kafka:" if the lines are from an audit topic: see story.Log.Sink. The partitions of a topic begin and end
	// at different lines, so missing line numbers are a gap only between Since and SentBefore.
	Sink string
	// SentBefore is for an audit topic: the lines up to this time are no longer on their way to it.
	SentBefore time.Time
	// KeepRecords keeps every range that Records lists. Memory then grows with their number.
	KeepRecords bool
}

// Outside is what the caller knows beyond the lines. All fields are optional.
type Outside struct {
	// Now is the present. If it is zero, it is where the log ends.
	Now time.Time
	// Lacks are gaps that no line reports, other than silent proxies.
	Lacks []coverage.Gap
	// Silent has the streams whose heartbeats have stopped, with the time of the last one. It is nil if there are no
	// heartbeats to go by.
	Silent map[string]time.Time
	// OneProxy says that the lines are those of one proxy, of which the group may have several.
	OneProxy bool
	// CompleteSince is the time from which on the lines of all partitions were read, if that is later than the first line.
	CompleteSince time.Time
	// Brokers is what the brokers say now. Each of its groups gets rows, even without a line.
	Brokers *sharelag.Survey
	// NotAsked is a sentence about what it would take, for a group that Brokers does not have.
	NotAsked string
	// Unread has a sentence for each question whose answer cannot be OK, because the caller has not read all lines.
	Unread map[Question]string
}

// Analyzer computes findings from the lines of an audit log. Only one goroutine may use it at a time.
type Analyzer struct {
	options      Options
	since, until int64 // in microseconds, as all times inside the package
	sentBefore   int64
	begin, end   int64 // of the first and the last line in that time
	lines        int64

	streams    map[string]*stream
	groups     map[string]*group
	partitions map[partitionKey]*partition
	members    map[memberKey]*member
	// earlyCloses has the times of closes that were read before any delivery to their member, by the hash of its key.
	earlyCloses map[uint64]int64
	clients     map[clientKey]*client
	outcomes    []outcome
	totals      map[totalKey]*total
	gaps        []coverage.Gap

	serial  int // of the latest partition
	routes  int // that members have had
	limits  limits
	used    usage
	dropped dropped
	cuts    []int64 // scratch space of acknowledge
}

// New returns an Analyzer without lines.
func New(o Options) *Analyzer {
	a := &Analyzer{
		options:     o,
		sentBefore:  o.SentBefore.UnixMicro(),
		until:       math.MaxInt64,
		streams:     map[string]*stream{},
		groups:      map[string]*group{},
		partitions:  map[partitionKey]*partition{},
		members:     map[memberKey]*member{},
		earlyCloses: map[uint64]int64{},
		clients:     map[clientKey]*client{},
		totals:      map[totalKey]*total{},
		limits:      limitsFor(o),
	}
	if !o.Since.IsZero() {
		a.since = o.Since.UnixMicro()
	}
	if !o.Until.IsZero() {
		a.until = o.Until.UnixMicro()
	}
	return a
}

// Add adds a line. A line that was added before has no effect. The Analyzer keeps nothing of e, so the caller may reuse
// it and the memory of its strings.
func (a *Analyzer) Add(e *story.Event) {
	at := e.At().UnixMicro()
	if e.Stream.ID == "" || at <= 0 {
		a.control(e, nil) // a reader's own note about lines that it has missed
		return
	}
	s := a.noteLine(e.Stream.ID, e.Stream.Seq, at)
	if s == nil {
		return
	}
	if at > a.until {
		a.addLater(e)
		return
	}
	s.follows = s.follows || len(e.Lease.Ranges) > 0 || len(e.Ack.Delivery) > 0
	switch {
	case e.Type == event.TypeControl:
		a.control(e, s)
	case !a.selects(&e.Target):
	case e.Type == event.TypeAcquire:
		a.acquire(e)
	case e.Type == event.TypeAck:
		a.acknowledge(e)
		a.noteClose(e)
	case e.Type == event.TypeLeaseLapsed, e.Type == event.TypePresumedArchived:
		a.lapse(e)
	case e.Type == event.TypeDeadLetter:
		a.addLetters(e)
	case e.Type == event.TypeSession:
		a.noteClose(e)
	}
	a.enforceLimits()
}

// noteLine counts a line, and returns its stream. It returns nil if the line must have no further effect.
func (a *Analyzer) noteLine(id string, seq uint64, at int64) *stream {
	s := a.streamOf(id)
	if s == nil || !a.isNew(s, seq, at) {
		return nil
	}
	switch {
	case at > a.until && a.end > 0:
		a.end = a.until
	case a.since <= at && at <= a.until:
		a.lines++
		a.begin = min(cmp.Or(a.begin, at), at)
		a.end = max(a.end, at)
	}
	return s
}

// Skipped is a line that was not parsed: it is about another group or topic, or from long before the period.
type Skipped struct {
	Stream      string
	Seq         uint64
	At          time.Time
	HasDelivery bool
	// Old says that this line and all earlier ones of its stream do not matter. Those are not missed if they never come.
	Old bool
}

// Skip is Add for such a line. Its number and time still show where the log has gaps.
func (a *Analyzer) Skip(line *Skipped) {
	at := line.At.UnixMicro()
	s := a.noteLine(line.Stream, line.Seq, at)
	if s == nil {
		return
	}
	if line.Old {
		s.oldUpTo = max(s.oldUpTo, int64(line.Seq))
	}
	s.follows = s.follows || line.HasDelivery && at <= a.until
	a.enforceLimits()
}

// addLater takes from a line after Options.Until what is true of earlier records: they have got a dead letter, or
// they were the last of the period.
func (a *Analyzer) addLater(e *story.Event) {
	p := a.partitions[keyOf(&e.Target)]
	if p != nil && e.Type == event.TypeAcquire {
		for i := range e.Lease.Ranges {
			if r := &e.Lease.Ranges[i]; r.Count == 1 && validDelivery(r) {
				p.laterBegins = earliest(p.laterBegins, int64(r.First)+1)
			}
		}
	}
	if p != nil || e.Type == event.TypeDeadLetter && a.selects(&e.Target) {
		a.addLetters(e)
		a.enforceLimits()
	}
}

// selects reports whether a line may be about the chosen group and topic. A line without the name of its topic may be.
func (a *Analyzer) selects(t *event.Target) bool {
	if a.options.Group != "" && t.Group != a.options.Group {
		return false
	}
	wanted := a.options.Topic
	return wanted == "" || t.Topic == "" || t.Topic == wanted || t.TopicID == wanted
}

// shows reports whether a topic is the chosen one, now that all lines have had their chance to name it.
func (a *Analyzer) shows(t *topic) bool {
	return a.options.Topic == "" || a.options.Topic == t.name || a.options.Topic == t.id
}

// Groups returns the sorted names of the groups that have received records.
func (a *Analyzer) Groups() []string { return slices.Sorted(maps.Keys(a.groups)) }

// view is one moment at which the rules are applied.
type view struct {
	*Analyzer
	Outside
	now     int64
	asked   int64     // when the brokers were first asked; 0 if they were not
	from    int64     // nothing before it counts
	ordered []*member // in a stable order

	// upToDate says that the log was read to its end, and that lines reach it as they are written.
	upToDate bool
	accounts map[*topic][]*account
	deleted  map[*topic]bool

	series           map[*topic][]*series
	pauses           map[*topic][]pause
	stalledByBrokers []pause // of all topics
	brokerFaults     map[*topic][]Finding

	// Snapshot prepares these for the rules.
	rows    map[*topic]*Topic
	sums    map[totalKey]*total
	held    map[*partition][]holding
	victims map[*partition][]victim

	// The rules leave here what they have found and explained.
	found           []Finding
	poisonedBatches map[*batch]bool
	outlying        map[*member][]span
	abnormal        map[*member]bool // its locks expire because it hangs or is slow
	hangTogether    map[*topic][]deviation
	keepsUp         map[*topic]answer
	doubts          map[*topic]string // differences whose cause the log cannot tell
	harmless        map[string]string // differences in speed that are no finding, by group
}

func (a *Analyzer) viewOf(o Outside) *view {
	v := &view{Analyzer: a, Outside: o, now: a.end, from: a.since}
	if !o.Now.IsZero() {
		v.now = min(o.Now.UnixMicro(), a.until)
	}
	v.upToDate = v.growing() && a.options.Until.IsZero() && (a.options.Window == 0 || !o.Now.IsZero())
	v.Now = time.UnixMicro(v.now)
	if a.options.Window > 0 {
		v.from = max(v.from, v.now-a.options.Window.Microseconds())
		a.forgetBefore(v.from)
	}
	v.ordered = slices.SortedFunc(maps.Values(a.members), compareMembers)
	if first := v.firstSurvey(); first != nil {
		v.asked = first.At.UnixMicro()
	}
	v.accounts = v.openAccounts()
	v.series = v.seriesByTopic()
	v.deleted = v.deletedTopics()
	v.brokerFaults = map[*topic][]Finding{}
	v.findPauses()
	for t, accounts := range v.accounts {
		v.brokerFaults[t] = v.findBrokerFaults(t)
		v.findHoles(accounts)
	}
	v.poisonedBatches = map[*batch]bool{}
	v.outlying = map[*member][]span{}
	v.abnormal = map[*member]bool{}
	v.hangTogether = map[*topic][]deviation{}
	v.keepsUp = map[*topic]answer{}
	v.harmless = map[string]string{}
	v.doubts = map[*topic]string{}
	return v
}

// topics returns the topics that are shown, in a stable order.
func (v *view) topics() []*topic { return slices.SortedFunc(maps.Keys(v.accounts), compareTopics) }

// Snapshot returns the findings and tables for the lines so far. The result shares no memory with the Analyzer. It takes
// time in proportion to what the Analyzer holds, so call it about once a second at most.
func (a *Analyzer) Snapshot(o Outside) *Report {
	v := a.viewOf(o)
	verdicts := v.allVerdicts()
	v.closeAccounts(verdicts)
	v.sums = v.allTotals(verdicts)
	v.held = v.heldRecords()
	v.victims = v.findVictims()
	r, rows := v.tables()
	v.rows = rows
	topics := slices.DeleteFunc(v.topics(), func(t *topic) bool { return rows[t] == nil })
	for i := range rules {
		v.apply(&rules[i], topics)
	}
	slices.SortStableFunc(v.found, compareFindings)
	r.Findings = append([]Finding{}, v.found...)
	for _, t := range topics {
		v.doubtLongHold(t, rows[t])
		v.check(t, rows[t])
		r.Topics = append(r.Topics, *rows[t])
	}
	r.Checks = Worst(r.Topics)
	r.Notes = v.notes()
	return r
}

func (v *view) seriesByTopic() map[*topic][]*series {
	all := map[*topic][]*series{}
	for _, m := range v.ordered {
		for _, s := range m.series {
			all[s.topic] = append(all[s.topic], s)
		}
	}
	return all
}

// compareFindings puts causes before their effects, and the larger first.
func compareFindings(a, b Finding) int {
	return cmp.Or(
		cmp.Compare(slices.Index(Kinds, a.Kind), slices.Index(Kinds, b.Kind)),
		cmp.Compare(b.Records, a.Records),
		strings.Compare(a.Group, b.Group),
		strings.Compare(a.Text, b.Text),
	)
}
