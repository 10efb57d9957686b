package demo

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/english"
)

const (
	// rateWindow is the period for calculating rates.
	rateWindow = 2 * time.Second
	// chartLength is the number of samples in the chart.
	chartLength = 40
	// minEventsShown is the number of acknowledgements that are shown even on a small screen. The headers of a dead
	// letter get only the space that is left after them.
	minEventsShown = 4
	// tableWidth is the width of the table without its bars, in columns.
	tableWidth = 79
)

// sample is the number of acknowledgements at one moment.
type sample struct {
	at    time.Time
	total int64
}

// ackRateHistory has the data for the rate and the chart: the samples of the last rateWindow, and the new
// acknowledgements of each frame.
type ackRateHistory struct {
	samples []sample
	chart   []int64
}

func (h *ackRateHistory) add(s sample) {
	if n := len(h.samples); n > 0 {
		h.chart = append(h.chart, s.total-h.samples[n-1].total)
		h.chart = h.chart[max(0, len(h.chart)-chartLength):]
	}
	h.samples = append(h.samples, s)
	for len(h.samples) > 2 && s.at.Sub(h.samples[1].at) >= rateWindow {
		h.samples = h.samples[1:]
	}
}

// acksPerSecond returns acknowledgements a second.
func (h *ackRateHistory) acksPerSecond() float64 {
	first := h.samples[0]
	last := h.samples[len(h.samples)-1]
	if s := last.at.Sub(first.at).Seconds(); s > 0 {
		return float64(last.total-first.total) / s
	}
	return 0
}

// sparkline returns the chart as text.
func (h *ackRateHistory) sparkline(g glyphs) string {
	top := max(1, slices.Max(append(h.chart, 0)))
	var b strings.Builder
	for _, n := range h.chart {
		b.WriteString(g.Levels[n*int64(len(g.Levels)-1)/top])
	}
	return b.String()
}

// screenLines returns the lines for the screen. The table comes first; the rest uses the remaining rows.
func (d *demo) screenLines(columns, rows int, l look) []line {
	now, s := time.Now(), d.tally.snapshot()
	d.history.add(sample{at: now, total: s.auditedAckCount()})
	lines := d.headingLines(now, l)
	lines = append(lines, d.progressLines(&s, columns, l)...)
	lines = append(lines, line{})
	lines = append(lines, ackTable(s.rows, max(0, min(columns-tableWidth, 20)), l.Glyphs)...)
	lines = append(lines, line{}, d.ackComparisonLine(&s, l))
	lines = append(lines, s.retriedJob.lines()...)
	lines = append(lines, deadLetterLines(&s, columns, max(1, rows-len(lines)-2-minEventsShown))...)
	return append(append(lines, line{}), eventLines(&s, rows-len(lines)-2, l.Glyphs)...)
}

func (d *demo) headingLines(now time.Time, l look) []line {
	end := "Ctrl-C ends"
	if d.Once {
		end = "ends when all records are settled"
	}

	dot := " " + l.Dot + " "
	title := line{plainSpan(" "), {bold, "ackproxy demo"},
		{dim, dot + now.Sub(d.startedAt).Truncate(time.Second).String() + dot + end}}
	if d.Page != "" {
		title = append(title, plainSpan(dot+d.Page))
	}

	proxies := "ackproxy " + d.env.server.Addr()
	if d.Proxies > 1 {
		proxies = fmt.Sprintf("%d proxies", d.Proxies)
	}

	lines := []line{
		title,
		{plainSpan(fmt.Sprintf(" %s %s ", english.Count(d.Members, "member"), l.Arrow)), {bold, proxies},
			plainSpan(fmt.Sprintf(" %s %s", l.Arrow, english.Count(d.Brokers, "embedded broker")))},
	}
	if d.letterPage != nil { // the screen may have pushed the printed link out of sight
		lines = append(lines, line{{dim, " dead letters: "}, plainSpan(d.letterPage.link())})
	}
	return lines
}

// progressLines returns the progress: a bar if the number of records is limited, and a chart.
func (d *demo) progressLines(s *snapshot, columns int, l look) []line {
	produced := d.producer.produced.Load()
	numbers := line{plainSpan(fmt.Sprintf(" %s produced %s %s delivered %s %s settled", english.GroupDigits(produced),
		l.Dot, english.GroupDigits(s.deliveries), l.Dot, english.GroupDigits(s.settled)))}
	rate := fmt.Sprintf(" %s acknowledgements/s ", english.GroupDigits(int64(d.history.acksPerSecond())))

	chart := line{{bold, rate}, {green, d.history.sparkline(l.Glyphs)}}
	if d.Records == 0 {
		return []line{numbers, chart}
	}

	width := min(columns-8, 60)
	full := int(min(s.settled, d.Records) * int64(width) / d.Records)
	bar := line{plainSpan(" "), {green, strings.Repeat(l.Full, max(0, full))},
		{dim, strings.Repeat(l.Empty, max(0, width-full))},
		plainSpan(fmt.Sprintf(" %d%%", s.settled*100/d.Records))}
	return []line{numbers, bar, chart}
}

// ackComparisonLine compares the number of acknowledgements on both sides.
func (d *demo) ackComparisonLine(s *snapshot, l look) line {
	sent := int64(0)
	for _, c := range s.byMember {
		sent += c.sum()
	}

	dot := " " + l.Dot + " "
	escapes := d.env.leakDetector.leakCount()
	leaked := span{style: green, text: "no address leaked"}
	if escapes > 0 {
		leaked = span{style: alarm, text: english.GroupDigits(escapes) + " addresses leaked"}
	}

	return line{plainSpan(" members sent "), {bold, english.GroupDigits(sent)}, plainSpan(dot + "audit log has "),
		{bold, english.GroupDigits(s.auditedAckCount())},
		{dim, dot + english.GroupDigits(s.waiting) + " on the way" + dot}, leaked}
}

// deadLetterLines returns the number of dead letters and the latest one, in at most maxLines lines.
func deadLetterLines(s *snapshot, columns, maxLines int) []line {
	lines := []line{
		{plainSpan(" "), {bold, english.GroupDigits(s.deadLetters)},
			plainSpan(english.OneOrMany(s.deadLetters, " dead letter in ", " dead letters in ") + dlqTopic),
			{dim, ", one for each Reject that reached the broker"}},
	}

	latest := s.latestDeadLetter
	if latest == nil {
		return lines[:min(1, maxLines)]
	}

	facts := []string{"the latest: key=" + string(latest.Key), "value=" + string(latest.Value)}
	for _, h := range latest.Headers {
		facts = append(facts, h.Key+"="+string(h.Value))
	}

	row := " "
	for _, f := range facts {
		if len(row) > 1 && len(row)+1+len(f) > columns {
			lines = append(lines, line{{dim, row}})
			row = "  "
		}
		row += " " + f
	}

	lines = append(lines, line{{dim, row}})
	return lines[:min(len(lines), maxLines)]
}

// eventLines returns a title and up to maxEvents events of the audit log: first the latest unusual event of each kind,
// then the latest events.
func eventLines(s *snapshot, maxEvents int, g glyphs) []line {
	lines := []line{
		{span{style: dim, text: " examples from the audit log: member, acknowledgement, records, response, latency"}},
	}
	for _, kind := range slices.Sorted(maps.Keys(s.notableEvents)) {
		lines = append(lines, eventLine(s.notableEvents[kind], g))
	}
	for _, e := range s.events[max(0, len(s.events)-max(0, maxEvents+1-len(lines))):] {
		lines = append(lines, eventLine(e, g))
	}
	return lines
}

func eventLine(e screenEvent, g glyphs) line {
	where := fmt.Sprintf("%s/%d %d", e.topic, e.partition, e.first)
	if e.last > e.first {
		where += fmt.Sprintf("%s%d", g.Dash, e.last)
	}

	l := line{plainSpan(fmt.Sprintf(" %-9s ", e.member)), {ackTypeStyle(e.kind), fmt.Sprintf("%-7s ", e.kind)},
		plainSpan(fmt.Sprintf("%-21s ", where)), {dim, g.Arrow + " "},
		{verdictStyle(e.verdict), strings.TrimSpace(verdictLabel(e.verdict) + " " + e.errorName)}}
	if e.member == lateName {
		l = append(l, span{style: cyan, text: " (on purpose)"})
	}
	if e.policy != "" {
		l = append(l, span{style: cyan, text: " (" + e.policy + ")"})
	}
	return append(l, span{style: dim, text: fmt.Sprintf(" %.2f ms", e.tookMs)})
}
