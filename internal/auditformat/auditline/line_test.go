package auditline

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func writtenLines(t testing.TB) (lines []string) {
	for _, name := range []string{"policy/audit/testdata/golden", "policy/audit/testdata/edits",
		"cmd/ackproxy/testdata/trouble"} {
		log, err := os.ReadFile("../../../" + name + ".jsonl")
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, strings.Split(strings.TrimSpace(string(log)), "\n")...)
	}
	return lines
}

func quote(text string) string {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.Encode(text)
	return strings.TrimSpace(b.String())
}

var (
	// chosenText matches the keys whose values come from clients, brokers, plugins or settings.
	chosenText = regexp.MustCompile(`^(instance|principal|client_id|software|member_id|group|topic|error_message|reason|name|note|upstream|stream\.id)$`)
	numberKey  = regexp.MustCompile(`^(first|last|count|partition|seq)$`)
)

// variation writes a line again with other texts and numbers, and with some objects in another order.
type variation struct {
	random *rand.Rand
	text   string
	number int64
}

func (v *variation) value(d *json.Decoder, parent, key string) string {
	token, _ := d.Token()
	switch token := token.(type) {
	case json.Delim:
		var items []string
		for d.More() {
			if token == '[' {
				items = append(items, v.value(d, key, ""))
				continue
			}
			name, _ := d.Token()
			items = append(items, quote(name.(string))+":"+v.value(d, key, name.(string)))
		}

		end, _ := d.Token()
		if token == '{' && v.random.IntN(4) == 0 {
			mixed := items[v.random.IntN(len(items)+1):]
			v.random.Shuffle(len(mixed), func(i, j int) { mixed[i], mixed[j] = mixed[j], mixed[i] })
		}
		return token.String() + strings.Join(items, ",") + end.(json.Delim).String()
	case string:
		if (chosenText.MatchString(key) || chosenText.MatchString(parent+"."+key)) && v.random.IntN(2) == 0 {
			return quote(v.text)
		}
		return quote(token)
	case json.Number:
		switch {
		case !numberKey.MatchString(key) || v.random.IntN(2) == 0:
			return token.String()
		case key == "count":
			return strconv.Itoa(1 + int(uint16(v.number)))
		case key == "partition":
			return strconv.Itoa(int(int32(v.number)))
		case key != "seq" && v.number > 1<<53:
			return quote(strconv.FormatInt(v.number, 10))
		}
		return strconv.FormatInt(v.number, 10)
	case bool:
		return strconv.FormatBool(token)
	}

	return "null"
}

func rangesOf(e *event.Event) (all []Range, highest int) {
	for _, d := range slices.Concat(e.Ack.Delivery, e.Lease.Ranges) {
		all = append(all, Range{int64(d.First), int64(d.Last), true})
		highest = max(highest, d.Count)
	}

	for _, r := range slices.Concat(e.Ack.Asked, e.Ack.Forwarded.Ranges) {
		all = append(all, Range{First: int64(r.First), Last: int64(r.Last)})
	}

	for _, action := range e.Policy {
		for _, r := range action.Ranges {
			all = append(all, Range{First: int64(r.First), Last: int64(r.Last)})
		}
	}

	for _, letters := range e.DeadLetters {
		for _, r := range letters.Ranges {
			all = append(all, Range{First: int64(r.First), Last: int64(r.Last)})
		}
	}
	return all, highest
}

func sorted(ranges []Range) []Range {
	return slices.SortedFunc(slices.Values(ranges), func(a, b Range) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last),
			strings.Compare(strconv.FormatBool(a.Delivered), strconv.FormatBool(b.Delivered)))
	})
}

func compare(t *testing.T, text []byte, e *event.Event) {
	t.Helper()
	same := func(what string, got, want any) {
		t.Helper()
		if got != want {
			t.Errorf("%s is %v, but Parse has %v:\n%s", what, got, want, text)
		}
	}

	l := Scan(text)
	same("type", string(l.Type), e.Type)
	same("id", string(l.ID), e.ID)
	same("stream", l.StreamID(), e.Stream.ID)
	same("seq", l.Seq, e.Stream.Seq)
	at, _ := l.Time()
	same("time", at.UnixMicro(), e.At().UnixMicro())
	same("kind", string(l.ControlKind()), cmp.Or(e.Control, &event.Control{}).Kind)
	target, ok := l.Target()
	same("having a partition", ok, e.Target.TopicID != "")
	same("group", Unquote(target.Group), e.Target.Group)
	same("topic", Unquote(target.Topic), e.Target.Topic)
	same("topic id", string(target.TopicID), e.Target.TopicID)
	same("partition", target.Partition, e.Target.Partition)
	ranges, highest := rangesOf(e)
	same("count", l.HighestCount(), highest)

	if got := slices.Collect(l.Ranges()); !slices.Equal(sorted(got), sorted(ranges)) {
		t.Errorf("ranges %v, but Parse has %v:\n%s", got, ranges, text)
	}

	same("confirmed", l.IsConfirmed(),
		e.Ack.Delivery == nil || e.Ack.DeliveryOmitted > 0 || e.Verdict.State == event.VerdictAccepted)
}

func TestWrittenLines(t *testing.T) {
	for _, line := range writtenLines(t) {
		e, err := event.Parse([]byte(line))
		if _, kind := Read([]byte(line)); err != nil || kind != Current || !HasCanonicalPrefix([]byte(line)) {
			t.Fatalf("got the error %v and the kind %d, want a current event in canonical form: %s", err, kind, line)
		}
		compare(t, []byte(line), e)
	}
}

// Whatever the texts, the numbers and the order of keys are, a line that is in order reads as event.Parse reads it.
func FuzzAgainstParse(f *testing.F) {
	lines := writtenLines(f)
	texts := []string{
		"", `\`, `a\"`, `","seq":9}`, `"target":{"partition":9}`, `":[{"first":1,"last":2,"count":9}]`, `[{"first`,
		`,{first`, `count`, `first`,
		`:[`, `]`, `}`, `"control":{"kind":"stop"`, `"verdict":{"state":"accepted"`, `"delivery_omitted":`,
		"é\x00\u2028\xff",
	}

	for i := range lines {
		for n, text := range texts {
			f.Add(uint(i), uint64(i*len(texts)+n), text, int64(1)<<(4*n)-3)
		}
	}

	f.Fuzz(func(t *testing.T, which uint, seed uint64, text string, number int64) {
		d := json.NewDecoder(strings.NewReader(lines[which%uint(len(lines))]))
		d.UseNumber()
		v := variation{rand.New(rand.NewPCG(seed, 0)), text, number}
		line := []byte(v.value(d, "", ""))
		if e, err := event.Parse(line); err == nil && HasCanonicalPrefix(line) {
			compare(t, line, e)
		}
	})
}

// Any bytes can be scanned, and a line that is cut off has its own number or none.
func FuzzAnyText(f *testing.F) {
	for _, line := range writtenLines(f) {
		f.Add([]byte(line), uint(len(line)/9))
	}

	f.Fuzz(func(t *testing.T, text []byte, length uint) {
		whole, _ := Read(text)
		part := text[:length%uint(len(text)+1)]
		for _, text := range [][]byte{text, part} {
			l := Scan(text)
			HasCanonicalPrefix(text)
			IDTime(l.ID)
			l.Time()
			l.ControlKind()
			l.Target()
			l.HighestCount()
			l.IsConfirmed()

			for range l.Ranges() {
			}
			if l.Numbered && l.Seq != whole.Seq {
				t.Errorf("%q has the number %d, and %q has %d", text, l.Seq, part, whole.Seq)
			}
		}
	})
}
