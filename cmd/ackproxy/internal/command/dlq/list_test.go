package dlq

import (
	"strings"
	"testing"
)

// The errors of encoding/json differ between versions of Go, and the messages must not.
func TestListErrorsNameLineAndCause(t *testing.T) {
	withField := func(field string) string { return strings.Replace(listLine, "}", ","+field+"}", 1) }
	openArray := "[\n" + listLine + ",\n" + listLine
	longLine := strings.Repeat("x", maxListLineBytes+1)

	for name, c := range map[string]struct{ text, want string }{
		"numeric time":      {text: withField(`"time":1799076263687`), want: `line 1: "time" cannot be this number`},
		"numeric since":     {text: withField(`"since":1799076263`), want: `line 1: "since" cannot be this number`},
		"object as a time":  {text: withField(`"until":{"seconds":1}`), want: `line 1: "until" cannot be this object`},
		"word as a time":    {text: withField(`"time":"noon"`), want: "line 1: a time is not of the form"},
		"numeric group":     {text: withField(`"group":7`), want: `line 1: "group" cannot be this number`},
		"no object":         {text: listLine + "\n7", want: "line 2: not a JSON object"},
		"cut in an entry":   {text: listLine + "\n" + `{"topic":"orders",`, want: "line 2: the list is cut off"},
		"cut after entry":   {text: openArray, want: "line 3: the list is cut off"},
		"cut after comma":   {text: openArray + ",", want: "line 3: the list is cut off"},
		"bad last line":     {text: listLine + "\nx", want: "line 2: invalid character 'x'"},
		"comma after lines": {text: listLine + "\n" + listLine + ",", want: "invalid character ','"},
		"comma after array": {text: openArray + "\n],", want: "invalid character ','"},
		"word after array":  {text: openArray + "\n]\ndone", want: "line 5: invalid character 'd'"},
		"two arrays":        {text: openArray + "\n]\n[]", want: "line 5: text after the end of the list"},
		"line is too long":  {text: listLine + "\n" + longLine, want: "line 2: the line is"},
	} {
		_, err := parseRecordList(strings.NewReader(c.text))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got the error %v, want %q", name, err, c.want)
		}
	}
}

func TestListWithoutTimes(t *testing.T) {
	list, err := parseRecordList(strings.NewReader(strings.Replace(listLine, "}", `,"time":null,"since":""}`, 1)))
	if err != nil || !list.ranges[0].Time.IsZero() || !list.since.IsZero() {
		t.Errorf("got %+v, %v; want one range without times", list, err)
	}
}

// A list that is read only in part would replay only a part of the records, and seem to have succeeded.
func TestEveryCutArrayIsRefused(t *testing.T) {
	array := "[\n" + listLine + ",\n" + listLine + "\n]"
	for length := 1; length < len(array); length++ {
		if list, err := parseRecordList(strings.NewReader(array[:length])); err == nil {
			t.Errorf("%q: got %d ranges, want an error", array[:length], len(list.ranges))
		}
	}
}
