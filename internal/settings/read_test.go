package settings

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"
)

type loud string

func (l *loud) UnmarshalText(b []byte) error {
	if string(b) == "quiet" {
		return InvalidValuef("be loud", "is quiet")
	}
	*l = loud(strings.ToUpper(string(b)))
	return nil
}

type config struct {
	Name  string           `yaml:"name" default:"nobody" controls:"ok"`
	Base  int              `yaml:"base" min:"1" max:"9"`
	On    bool             `yaml:"on"`
	Loud  loud             `yaml:"loud"`
	Tags  []string         `yaml:"tags" single:"ok"`
	Days  []time.Duration  `yaml:"days" default:"1d, 2d"`
	Size  int64            `yaml:"size" min:"1KiB"`
	Level uint8            `yaml:"level" default:"high" one:"low,high"`
	Rules []rule           `yaml:"rules"`
	Nodes map[int32]string `yaml:"nodes"`
	More  *rule            `yaml:"more"`
	Any   json.RawMessage  `yaml:"any"`
	Inner int
}

type rule struct {
	Topic string `yaml:"topic" default:"*" controls:"ok"`
}

// Validate implements Validator.
func (r *rule) Validate(m *Mistakes, key string) {
	if r.Topic == "" {
		m.Add(Join(key, "topic"), "no topic has an empty name", "")
	}
}

func TestRead(t *testing.T) {
	days := []time.Duration{24 * time.Hour, 48 * time.Hour}
	standard := config{Name: "nobody", Days: days, Level: 1}
	for _, c := range []struct {
		name, text string
		want       config
		mistakes   string
	}{
		{"empty", " ", standard, ""},
		{"capitals", "on: FALSE", standard, ""},
		{"null", "null", standard, ""},
		{
			"JSON", `{"name":"a","base":3,"on":true,"loud":"x","tags":"one","days":["36h"],"size":"2KiB","level":"low","rules":[{"topic":"t"},{}],"nodes":{"7":"h"},` +
				`"more":{"topic":"p\u00e9\n"},"any":{"a":[1,"1",null,true,"a:b"]}}`,
			config{
				Name:  "a",
				Base:  3,
				On:    true,
				Loud:  "X",
				Tags:  []string{"one"},
				Days:  []time.Duration{36 * time.Hour},
				Size:  2048,
				Rules: []rule{{"t"}, {"*"}},
				Nodes: map[int32]string{7: "h"},
				More:  &rule{"pé\n"},
				Any:   json.RawMessage(`{"a":[1,"1",null,true,"a:b"]}`),
			}, "",
		},
		{"YAML", "more: {}\ntags: [a, b]\nrules:\n- topic: t\n", config{
			Name:  "nobody",
			Days:  days,
			Level: 1,
			Tags:  []string{"a", "b"},
			Rules: []rule{{"t"}},
			More:  &rule{"*"},
		}, ""},
		{"neither", "{", standard, "YAML: not valid YAML: the text ends inside a list or mapping (close each [ and {)"},
		{"not a mapping", "[]", standard,
			"is a list where keys are expected (write name, base, on, loud, tags, days, size, level, rules, nodes, more, any below it)"},
		{"all wrong",
			`{"Inner":1,"base":10,"days":"1d","level":"higher","loud":"quiet","more":null,"nme":1,"nodes":{"x":"h","2147483648":"h"},"on":"yes","rules":[{"tropic":1},{"topic":""},3],"size":1}`,
			config{
				Name:  "nobody",
				Days:  days,
				Level: 1,
				Nodes: map[int32]string{},
				Rules: []rule{{"*"}, {}, {"*"}},
			}, strings.Join([]string{
				"Inner: unknown key (the nearest known key is name, the keys here are name, base, on, loud, tags, days, size, level, rules, nodes, more, any)",
				"base: the number 10 is out of range (write 1 to 9)",
				"days: is text where a list is expected (write [a, b], or one - a line)",
				`level: "higher" is not a value of this setting (write low or high)`,
				"loud: is quiet (be loud)",
				"more: has no value (write one, or remove the key)",
				"nme: unknown key (the nearest known key is name)",
				`nodes.x: "x" is not a number (write a whole number)`,
				"nodes.2147483648: the number 2147483648 is out of range (write a smaller one)",
				`on: "yes" is neither true nor false (write true or false)`,
				"rules[0].tropic: unknown key (the nearest known key is rules[0].topic)",
				"rules[1].topic: no topic has an empty name",
				"rules[2]: is a number where keys are expected (write topic below it)",
				"size: the size 1 is out of range (write 1KiB or more)",
			}, "\n")},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, m := Read[config]([]byte(c.text))
			text := ""
			if err := m.Err(); err != nil {
				text = err.Error()
			}
			if text != c.mistakes || !reflect.DeepEqual(*got, c.want) {
				t.Errorf("Read: got %+v\n%s\nwant %+v\n%s", *got, text, c.want, c.mistakes)
			}
		})
	}
}

func TestKeys(t *testing.T) {
	var got []string
	for _, k := range Keys(config{}) {
		got = append(got, strings.Join([]string{k.Name, k.Default, k.Values}, "|"))
	}
	want := []string{"name|nobody|", "base||1 to 9", "on||", "loud||", "tags||", "days|1d, 2d|", "size||1KiB or more",
		"level|high|low, high",
		"rules[].topic|*|", "nodes||", "more.topic|*|", "any||"}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("Keys: got %q\nwant %q", got, want)
	}
}

// Policies get their settings as JSON from encoding/json.
func FuzzJSON(f *testing.F) {
	for _, s := range []string{"", "a\nb ", "<&>", "\u2028\x01\x7f", "\U0001f600\\\"'", "k:9092", "~", "12", "*a",
		"- a", "#", "<<", "\r\n", "\ufeff"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		s = strings.ToValidUTF8(s[:min(len(s), maxPath/2)], "?")
		in, err := json.Marshal(map[string]any{"name": s, "any": map[string]any{s: []string{s}}})
		if err != nil {
			t.Fatal(err)
		}

		var want struct {
			Name string
			Any  json.RawMessage
		}
		if err := json.Unmarshal(in, &want); err != nil {
			t.Fatal(err)
		}

		got, m := Read[config](in)
		if err := m.Err(); err != nil || got.Name != want.Name || string(got.Any) != string(want.Any) {
			t.Errorf("Read(%s): got %q %s, %v, want %q %s", in, got.Name, got.Any, err, want.Name, want.Any)
		}
	})
}

func TestPlainValues(t *testing.T) {
	for in, want := range map[string]string{
		"[:9464, a?, 12e4, 089, 2026-01-02, .inf, no]":  `[":9464","a?","12e4","089","2026-01-02",".inf","no"]`,
		"{a: &a [-f, '-'], b: *a, c: 'User:'} #comment": `{"a":["-f","-"],"b":["-f","-"],"c":"User:"}`,
	} {
		if c, m := Read[config]([]byte("any: " + in)); string(c.Any) != want {
			t.Errorf("%s as JSON: got %s, %v, want %s", in, c.Any, m.Err(), want)
		}
	}
}

func TestReadOptional(t *testing.T) {
	c, m := ReadOptional[config]([]byte("name:\nmore:\nrules: [{topic: }]\nnme:"))
	if c.Name != "nobody" || c.More != nil || c.Rules[0].Topic != "*" || m.Written("name") || len(m.All) != 1 ||
		!m.Has("nme") {
		t.Errorf("ReadOptional: got %+v, %v, want the defaults and one error at nme", c, m.Err())
	}
}
