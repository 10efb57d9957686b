package ruleedit

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
)

const (
	first  = `{name: a, match: {type: reject, key: ["x]", 'it''s, # no comment']}, do: {change: release}}`
	second = `{name: b, match: {group: don't, type: fetch}, do: {max_records: 5}}`
	asJSON = `{"name": "a", "match": {"type": "reject", "key": "\"]"}, "do": {"change": "release"}}`
)

var layouts = map[string]string{
	"empty":                  "rules: []\n",
	"empty, with comments":   "# Größe\nrules: [] # none yet\n      # - {name: x}\n",
	"null":                   "rules:\n  # - {name: x}\n",
	"null, a tilde":          "rules:  ~ # none\n",
	"null, the word":         "rules: null\n",
	"empty, with spaces":     "rules:  [ ]\n",
	"empty, in a next line":  "rules:\n  []\n",
	"empty, in many lines":   "rules: [\n  # none\n  ]\n",
	"one line each":          "rules:\n- " + first + " # why\n\n# about b\n- " + second + "\n# the end\n",
	"blocks":                 "---\nrules:\n    -\n      name: a\n      match:\n        type:\n          - reject\n      do: {change: release}\n      # dry_run: true\n\n...\n",
	"indented":               "  rules:\n  - " + first + "\n",
	"a quoted key":           "\"rules\":\n  - " + first + "\n",
	"anchors":                "rules:\n  - {name: a, match: &m {type: reject}, do: {change: release}}\n  - {name: b, match: *m, do: {delay: 1s}}\n",
	"a folded note":          "rules:\n  - name: a\n    match: {type: reject}\n    do: {change: release}\n    note: >\n      ask the\n      # 1 team\n",
	"brackets":               "rules: [" + first + ", " + second + "]\n",
	"brackets, a last comma": "rules: [" + first + ",]\n",
	"brackets, lines":        "rules: [\n  " + first + ", # one\n  " + second + " # two\n  ]\n",
	"brackets, lines, comma": "rules: [\n  " + first + ",\n  " + second + ",\n  ]\n",
	"brackets, wrapped":      "rules: [" + first + ",\n  " + second + "]\n",
	"braces":                 "{rules: []}\n",
	"JSON":                   `{"rules": []}` + "\n",
	"JSON, lines":            "{\n\t\"rules\": [\n\t\t" + asJSON + "\n\t]\n}\n",
}

var savedAs = map[string]func(string) []byte{
	"LF":            func(s string) []byte { return []byte(s) },
	"no last break": func(s string) []byte { return []byte(strings.TrimSuffix(s, "\n")) },
	"CRLF and BOM":  func(s string) []byte { return []byte(byteOrderMark + strings.ReplaceAll(s, "\n", "\r\n")) },
	"mixed":         func(s string) []byte { return []byte(strings.Replace(s, "\n", "\r\n", 1)) },
	"CR":            func(s string) []byte { return []byte(strings.ReplaceAll(s, "\n", "\r")) },
	"UTF-16": func(s string) []byte {
		b, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes([]byte(s))
		return b
	},
}

func must[T any](t *testing.T) func(T, error) T {
	return func(value T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func TestPauseAndResumeLeaveNoTrace(t *testing.T) {
	until := time.Date(2100, 1, 5, 9, 30, 0, 0, time.UTC)
	one := must[*Entry](t)((&Pause{
		Group:       "a\"}, #\\ ü",
		Until:       until,
		Note:        "it's #1: [x]",
		NoSlowStart: true,
	}).Entry())

	other := must[*Entry](t)((&Pause{Group: "123", Pod: "pod-a"}).Entry())
	for layout, text := range layouts {
		for form, save := range savedAs {
			t.Run(layout+", "+form, func(t *testing.T) {
				edit := must[*Document](t)
				original := edit(Parse(save(text)))
				paused := edit(edit(original.With(one)).With(other))
				if json.Valid(original.Bytes) && !json.Valid(paused.Bytes) {
					t.Errorf("got %s, want JSON", paused.Bytes)
				}
				if padded := edit(Parse(original.Padded(len(paused.Bytes)))); len(padded.Bytes) != len(paused.Bytes) {
					t.Errorf("the padded text has %d bytes, want %d", len(padded.Bytes), len(paused.Bytes))
				}

				for _, order := range [][2]*Entry{{one, other}, {other, one}} {
					resumed := edit(edit(paused.Without(order[0].Name)).Without(order[1].Name))
					if !bytes.Equal(resumed.Bytes, original.Bytes) {
						t.Errorf("rules after resuming: got\n%s\nfrom the paused\n%s\nwant the original\n%s",
							resumed.Bytes, paused.Bytes, original.Bytes)
					}
				}
			})
		}
	}
}

func TestRemovalKeepsTheRest(t *testing.T) {
	edit := must[*Document](t)
	for _, c := range []struct{ layout, rule, want string }{
		{"one line each", "a", "rules:\n\n# about b\n- " + second + "\n# the end\n"},
		{"blocks", "a", "---\nrules: []\n      # dry_run: true\n\n...\n"},
		{"brackets", "a", "rules: [" + second + "]\n"},
		{"brackets, lines", "b", "rules: [\n  " + first + " # one\n  ]\n"},
		{"brackets, wrapped", "b", "rules: [" + first + "\n  ]\n"},
		{"JSON, lines", "a", "{\n\t\"rules\": [\n\t]\n}\n"},
	} {
		if got := edit(edit(Parse([]byte(layouts[c.layout]))).Without(c.rule)); string(got.Bytes) != c.want {
			t.Errorf("%s: got %q, want %q", c.layout, got.Bytes, c.want)
		}
	}
}

func TestReplacementKeepsPlaceAndComments(t *testing.T) {
	edit := must[*Document](t)
	const rule = `{name: a, match: {type: release}, do: {delay: 1s}}`
	for text, want := range map[string]string{
		layouts["one line each"]: "rules:\n- " + rule + " # why\n\n# about b\n- " + second + "\n# the end\n",
		layouts["brackets"]:      "rules: [" + rule + ", " + second + "]\n",
		"rules:\n- name: a # one\n  # two\n  match: {type: reject} # three\n  do: {change: release}\n": "rules:\n  # two\n# three\n- " +
			rule + " # one\n",
	} {
		if got := edit(edit(Parse([]byte(text))).
			Replace(must[*Entry](t)(ParseEntry(rule)))); string(got.Bytes) != want {
			t.Errorf("rules after Replace: got %q, want %q", got.Bytes, want)
		}
	}
}

func TestInvalidResultIsRefused(t *testing.T) {
	d := must[*Document](t)(Parse([]byte(layouts["anchors"])))
	if _, err := d.Without("a"); err == nil {
		t.Error("a rule was removed whose anchor another one needs, want an error")
	}
	_, err := d.With(must[*Entry](t)(ParseEntry(first)))
	if _, invalid := errors.AsType[ValidationErrors](err); !invalid {
		t.Errorf("a second rule with one name gives %v, want its mistake", err)
	}
}

func TestEntries(t *testing.T) {
	const want = `{name: b, match: {group: "a b", type: fetch}, do: {rate_per_member: 1/60}}`
	for _, text := range []string{want, "- " + want, "rules:\n- " + want,
		"name: b # c\nmatch:\n  group: a b\n  type: fetch\ndo: {rate_per_member: 1/60}\n"} {
		if got := must[*Entry](t)(ParseEntry(text)).YAML(); got != want {
			t.Errorf("%q becomes %s, want %s", text, got, want)
		}
	}

	for text, want := range map[string]string{
		"":                               "empty",
		"go-slowly":                      "not one rule",
		"[" + first + "," + second + "]": "not one rule",
		"{name: a":                       "not valid YAML",
		"{name: a, match: {group: g, type: fetch}, do: {rate: 3}}": "do.rate: unknown key",
	} {
		if _, err := ParseEntry(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want an error with %q", text, err, want)
		}
	}
}

func TestNamesOfPauses(t *testing.T) {
	long := strings.Repeat("g", 200)
	names := map[string]bool{}
	for _, p := range []Pause{
		{Group: "a"},
		{Group: "a", Pod: "b"},
		{Group: "a:b"},
		{Group: "a_b"},
		{Group: "a b"},
		{Group: long},
		{Group: long + "2"},
		{Group: long, Pod: "b"},
	} {
		e := must[*Entry](t)(p.Entry())
		if read, added := PauseFromRule(&e.Rule); !added || read != p || names[e.Name] {
			t.Errorf("%+v has the name %s, and is read as %+v; want a name of its own, and the same pause",
				p, e.Name, read)
		}
		names[e.Name] = true
	}

	own := must[*Entry](t)(ParseEntry(`{name: pause-a, match: {group: a, type: fetch}, do: {pause: true}}`))
	if _, added := PauseFromRule(&own.Rule); added {
		t.Error("a user's rule counts as one of the command, want it left alone")
	}
}
