//go:build !nochaos

package chaos

import (
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/chaos/consumertest"
	"github.com/ackproxy/ackproxy/internal/util/files/filestest"
)

func TestRecordsFile(t *testing.T) {
	const text = `{"key": "é-1", "value": {"n": 12345678901234567890}, "headers": {"b": "x", "a": null}}

{"key_base64": "AAE=", "value_base64": "_w", "id": 7, "headers": [{"key": "h", "value_base64": "/w=="}]}
{"key": "", "value": null, "poison": true, "headers": null}`

	want := []consumertest.Record{
		{
			Key:     []byte("é-1"),
			ID:      "é-1",
			Value:   []byte(`{"n": 12345678901234567890}`),
			Headers: []kgo.RecordHeader{{Key: "b", Value: []byte("x")}, {Key: "a"}},
		},
		{Key: []byte{0, 1}, ID: "7", Value: []byte{255}, Headers: []kgo.RecordHeader{{Key: "h", Value: []byte{255}}}},
		{Key: []byte{}, Poison: true},
	}

	for form, content := range filestest.Forms(text) {
		c := &testCommand{recordsPath: clitest.ConfigFile(t, string(content))}
		if err := c.readRecords(); err != nil || !reflect.DeepEqual(c.Records, want) {
			t.Errorf("%s: got records %+v (error %v), want %+v", form, c.Records, err, want)
		}
	}
}

func TestScenarioEncodings(t *testing.T) {
	const want = "about: é\nrules: [{name: a, do: {error: OFFSET_OUT_OF_RANGE, force: true}}]\n"
	for form, content := range filestest.Forms(want) {
		cmd, warnings := New(), new(strings.Builder)
		cmd.SetErr(warnings)
		_, text, err := readScenario(cmd, clitest.ConfigFile(t, string(content)), nil)
		if err != nil || string(text) != want || !strings.Contains(warnings.String(), "warning: the rule a forces") {
			t.Errorf("%s: got %q, error %v and warnings %s; want the original text and a warning about rule a",
				form, text, err, warnings)
		}
	}
}

func TestUpstreamForms(t *testing.T) {
	for _, args := range [][]string{
		{"--upstream=PLAINTEXT://a:1", "--upstream= b:2,"},
		{"--bootstrap-server=a:1,b:2"},
		{"--command-config", clitest.ConfigFile(t, "bootstrap.servers=a:1,b:2")},
	} {
		cmd, _, _ := New().Find([]string{"test"})
		c := &testCommand{cmd: cmd, Options: consumertest.Options{Members: 1}}
		err := errors.Join(cmd.ParseFlags(args), c.checkFlags())
		if err != nil || strings.Join(c.Upstream.Client().Bootstrap, ",") != "a:1,b:2" {
			t.Errorf("%q: %v, %v, want a:1 and b:2", args, c.Upstream, err)
		}
	}
}

func TestWrongInputStartsNothing(t *testing.T) {
	records := func(line string) string { return "--records=" + clitest.ConfigFile(t, "{\"value\": 1}\n\n"+line) }
	for arg, want := range map[string]string{
		records(`{"value": 1`):                                   ":3: unexpected end",
		records(`[{"value": 1}]`):                                "is not a JSON object",
		records(`{"key": "a"}`):                                  ":3: the record has no value",
		records(`{"valeu": 1}`):                                  `:3: unknown field "valeu"`,
		records(`{"value": 1, "value": 2}`):                      ":3: value is there twice",
		records(`{"value_base64": "!"}`):                         ":3: value_base64: illegal",
		records(`{"value": 1, "value_base64": ""}`):              ":3: there are both",
		records(`{"value": 1, "headers": [{}]}`):                 ":3: headers: a header has no key",
		records("{\"value\": \"\xe9\"}"):                         ":3: the line is not UTF-8",
		records(`{"value": "` + strings.Repeat("x", 1e6) + `"}`): ":3: the record has 1000000 bytes",
		"--records=" + clitest.ConfigFile(t, ""):                 "there is no record",
		clitest.ConfigFile(t, "process:\n- {name: a, do: stop}"): ":2:17: process[0].do",
		clitest.ConfigFile(t, strings.Repeat("#", 17<<20)):       "MiB",
		"--ports=1-2":              "3 ports are needed",
		"--ports=9-1":              "the first and the last port",
		"--compression=zip":        "write none, gzip",
		"--evidence-pattern=[done": "--evidence-pattern: error parsing",
		"--members=0":              "write 1 to",
		"--topic=a b":              "not the name of a topic",
		"--evidence-topic=orders":  "the input is no evidence",
		"--command-config=missing": "the file cannot be read",
		"--junit=.":                "--junit",
	} {
		r := clitest.InProcess(t, "chaos", "test", "lost-replies", arg, "--", "touch", "started")
		if _, err := os.Stat("started"); err == nil || r.Status != 2 || !strings.Contains(r.Err, want) {
			t.Errorf("status %d: %s; want %s", r.Status, r.Err, want)
		}
	}
}

func TestArmLargeScenario(t *testing.T) {
	file := clitest.ConfigFile(t, "rules: [{name: a, do: {delay: 1s}}]\n#"+strings.Repeat("<", 200_000))
	if r := clitest.InProcess(t, "chaos", "arm", file, "--for=1m", "--group=g", "--admin",
		clitest.DisconnectingBroker(t)); r.Status != 2 || !strings.Contains(r.Err, "1 MiB") {
		t.Errorf("got status %d, want 2 and the limit of 1 MiB: %s", r.Status, r.Err)
	}
}
