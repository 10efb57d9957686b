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
	// rateOver is the period for calculating rates.
	rateOver = 2 * time.Second
	// chartLength is the number of samples in the chart.
	chartLength = 40
	// fewEvents is the number of acknowledgements that are shown even on a small screen. The headers of a dead letter
	// get only the space that is left after them.
	fewEvents = 4
	// tableWidth is the width of the table without its bars, in columns.
	tableWidth = 79
)

// sample is the number of acknowledgements at one moment.
type sample struct {
	at    time.Time
	total int64
}

// history has the data for the rate and the chart: the samples of the last rateOver, and the new acknowledgements of
// each frame.
type history struct {
	samples []sample
	chart   []int64
}

func (h *history) add(s sample) {
	if n := len(h.samples); n > 0 {
		h.chart = append(h.chart, s.total-h.samples[n-1].total)
		h.chart = h.chart[max(0, len(h.chart)-chartLength):]
	}
	h.samples = append(h.samples, s)
	for len(h.samples) > 2 && s.at.Sub(h.samples[1].at) >= rateOver {
		h.samples = h.samples[1:]
	}
}

// rate returns acknowledgements a second.
func (h *history) rate() float64 {
	first := h.samples[0]
	last := h.samples[len(h.samples)-1]
	if s := last.at.Sub(first.at).Seconds(); s > 0 {
		return float64(last.total-first.total) / s
	}
	return 0
}

// picture returns the chart as text.
func (h *history) picture(g glyphs) string {
	top := max(1, slices.Max(append(h.chart, 0)))
	var b strings.Builder
	for _, n := range h.chart {
		b.WriteString(g.Levels[n*int64(len(g.Levels)-1)/top])
	}
	return b.String()
}

// frame returns the lines for the screen. The table comes first; the rest uses the remaining rows.
func (d *demo) frame(columns, rows int, l look) []line {
	now, s := time.Now(), d.tally.snapshot()
	d.history.add(sample{now, s.audited()})
	lines := d.heading(now, l)
	lines = append(lines, d.progress(&s, columns, l)...)
	lines = append(lines, line{})
	lines = append(lines, ackTable(s.rows, max(0, min(columns-tableWidth, 20)), l.Glyphs)...)
	lines = append(lines, line{}, d.comparison(&s, l))
	lines = append(lines, letterLines(&s, columns, max(1, rows-len(lines)-2-fewEvents))...)
	return append(append(lines, line{}), eventLines(&s, rows-len(lines)-2, l.Glyphs)...)
}

func (d *demo) heading(now time.Time, l look) []line {
	end := "Ctrl-C ends"
	if d.Once {
		end = "ends when all records are settled"
	}
	dot := " " + l.Dot + " "
	title := line{text(" "), {bold, "ackproxy demo"}, {dim, dot + now.Sub(d.began).Truncate(time.Second).String() + dot + end}}
	if d.Page != "" {
		title = append(title, text(dot+d.Page))
	}
	proxies := "ackproxy " + d.stage.server.Addr()
	if d.Proxies > 1 {
		proxies = fmt.Sprintf("%d proxies", d.Proxies)
	}
	return []line{
		title,
		{text(fmt.Sprintf(" %d members %s ", d.Members, l.Arrow)), {bold, proxies},
			text(fmt.Sprintf(" %s %d embedded brokers", l.Arrow, d.Brokers))},
	}
}

// progress returns the progress: a bar if the number of records is limited, and a chart.
func (d *demo) progress(s *snapshot, columns int, l look) []line {
	produced := d.producer.produced.Load()
	numbers := line{text(fmt.Sprintf(" %s produced %s %s delivered %s %s settled", english.GroupDigits(produced), l.Dot, english.GroupDigits(s.deliveries), l.Dot, english.GroupDigits(s.settled)))}
	rate := fmt.Sprintf(" %s acknowledgements/s ", english.GroupDigits(int64(d.history.rate())))
	chart := line{{bold, rate}, {green, d.history.picture(l.Glyphs)}}
	if d.Records == 0 {
		return []line{numbers, chart}
	}
	width := min(columns-8, 60)
	full := int(min(s.settled, d.Records) * int64(width) / d.Records)
	bar := line{text(" "), {green, strings.Repeat(l.Full, max(0, full))}, {dim, strings.Repeat(l.Empty, max(0, width-full))},
		text(fmt.Sprintf(" %d%%", s.settled*100/d.Records))}
	return []line{numbers, bar, chart}
}

// comparison compares the number of acknowledgements on both sides.
func (d *demo) comparison(s *snapshot, l look) line {
	said := int64(0)
	for _, c := range s.byMember {
		said += c.sum()
	}
	dot := " " + l.Dot + " "
	escapes := d.stage.lookout.escapes()
	leaked := piece{green, "no address leaked"}
	if escapes > 0 {
		leaked = piece{alarm, english.GroupDigits(escapes) + " addresses leaked"}
	}
	return line{text(" members sent "), {bold, english.GroupDigits(said)}, text(dot + "audit log has "), {bold, english.GroupDigits(s.audited())},
		{dim, dot + english.GroupDigits(s.waiting) + " on the way" + dot}, leaked}
}

// letterLines returns the number of dead letters and the latest one, in at most maxLines lines.
func letterLines(s *snapshot, columns, most int) []line {
	lines := []line{{text(" "), {bold, english.GroupDigits(s.letters)}, text(" dead letters in " + dlqTopic), {dim, ", each written before the broker got the Reject"}}}
	latest := s.letter
	if latest == nil {
		return lines[:min(1, most)]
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
	return lines[:min(len(lines), most)]
}

// eventLines returns a title and up to maxEvents events of the audit log: first the latest unusual event of each kind, then the latest events.
func eventLines(s *snapshot, room int, g glyphs) []line {
	lines := []line{{piece{dim, " from the audit log: member, acknowledgement, records, and the broker's response"}}}
	for _, kind := range slices.Sorted(maps.Keys(s.telling)) {
		lines = append(lines, eventLine(s.telling[kind], g))
	}
	for _, e := range s.events[max(0, len(s.events)-max(0, room+1-len(lines))):] {
		lines = append(lines, eventLine(e, g))
	}
	return lines
}

func eventLine(e event, g glyphs) line {
	where := fmt.Sprintf("%s/%d %d", e.topic, e.partition, e.first)
	if e.last > e.first {
		where += fmt.Sprintf("%s%d", g.Dash, e.last)
	}
	l := line{text(fmt.Sprintf(" %-9s ", e.member)), {kindStyle(e.kind), fmt.Sprintf("%-7s ", e.kind)},
		text(fmt.Sprintf("%-21s ", where)), {dim, g.Arrow + " "},
		{verdictStyle(e.verdict), strings.TrimSpace(answer(e.verdict) + " " + e.errorName)}}
	if e.member == lateName {
		l = append(l, piece{cyan, " (on purpose)"})
	}
	if e.policy != "" {
		l = append(l, piece{cyan, " (" + e.policy + ")"})
	}
	return append(l, piece{dim, fmt.Sprintf(" %.2f ms", e.tookMs)})
}
