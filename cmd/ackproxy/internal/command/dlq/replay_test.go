package dlq

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// wantOutput runs a dlq command, and checks its exit code and parts of its output.
func wantOutput(t *testing.T, stdin, args string, status int, parts ...string) clitest.Result {
	t.Helper()
	r := clitest.RunWithStdin(stdin, strings.Fields("dlq "+args)...)
	for _, part := range parts {
		if r.Status != status || !strings.Contains(r.Out+r.Err, part) {
			t.Errorf("%s: got %+v, want exit code %d and %q", args, r, status, part)
		}
	}
	return r
}

func TestShowDiscardAndReplay(t *testing.T) {
	at := " --topic dlq.orders --bootstrap " + withLetters(t, 12)
	shown := wantOutput(t, "", "show"+at, 0, "\norders/0/9, dead letter at dlq.orders/0/9\n",
		"key      (null)", "client_reject", "the first 10")
	if got := strings.Count(shown.Out, "value    secret"); got != 10 {
		t.Errorf("got %d values, want 10", got)
	}
	wantOutput(t, "", "show -o json --filter offset=11"+at, 0,
		`"key_base64":null,"value":"secret","value_base64":"c2VjcmV0"`)

	wantOutput(t, "", "discard"+at, 2, "--all")
	wantOutput(t, "", "discard --all --dry-run"+at, 0, "Would discard 12 dead letters", "orders/0/9, for", "and 2 more")
	wantOutput(t, "", "discard --filter offset=3"+at, 0,
		"Discarded 1 dead letter in topic \"dlq.orders\".\n  record orders/0/3, for group \"billing\"\n")
	wantOutput(t, "", "inspect -o json"+at, 0, `"discarded":1`, `"topic=orders"`)
	wantOutput(t, "", "redrive --limit 2"+at, 0, "Replayed 2 ", "Stopped at --limit")
	wantOutput(t, "", "redrive"+at, 0, "Replayed 9 ", "1 not needed: discarded")
	wantOutput(t, "", "redrive --include discarded"+at, 0, "Replayed 1 ")
}

func TestFormatBytes(t *testing.T) {
	for data, want := range map[string]string{
		`{"a": "ü"}`: `{"a": "ü"}`, "\x1b[2J\n": `"\x1b[2J\n"`, "a\u202eb": `"a\u202eb"`,
		"\x00\x01a": "(hex) 000161", "\xff": "(hex) ff", "": `""`, "(null)": `"(null)"`,
	} {
		if got := formatBytes([]byte(data)); got != want {
			t.Errorf("%q: got %s, want %s", data, got, want)
		}
	}
}

const listLine = `{"topic":"orders","partition":0,"first":0,"last":1}`

func TestListIsCheckedBeforeAnyReplay(t *testing.T) {
	at := " --bootstrap " + withLetters(t, 2)
	wantOutput(t, "", "redrive --topic dlq.orders"+at, 0, "Replayed 2 ") // gives orders two records
	command := "redrive --records - --reread orders" + at

	with := func(old, replacement string) string { return strings.Replace(listLine, old, replacement, 1) }
	for _, bad := range []string{
		"GROUP TOPIC", "7", "}", "null", listLine[:20], listLine + " x", with(`"partition":0,`, ""),
		with(`"orders"`, `""`),
		with(":1}", `:"1"}`), with(":1}", ":-1}"), with(":1}", ":9223372036854775807}"), with("}", `,"time":"noon"}`),
	} {
		wantOutput(t, listLine+"\n\n"+bad+"\n"+listLine, command, 2, "line 3:")
	}

	wantOutput(t, listLine+"\n"+with(":1}", ":99}"), command, 1, "line 2:")
	wantOutput(t, listLine, command+" --filter reason=policy", 2, "only dead letters have reason")
	wantOutput(t, listLine, "redrive --records -"+at, 2, "needs --reread")
	wantOutput(t, with("orders", "secrets"), command, 1, "Replayed 0 ", "not in the topic that --reread names")
	wantOutput(t, with("}", `,"cause":"not_logged","incomplete":true}`), command, 1, "--include not_logged",
		"incomplete audit")
	wantOutput(t, with("}", `,"replayed_to":"retry"}`), command+" --dry-run", 0, "already replayed to retry")
	wantOutput(t, listLine, command, 0, "Replayed 2 ", "Lost means not accepted")
}

func TestListForms(t *testing.T) {
	indented := strings.Replace(listLine, "{", "{\n  ", 1)
	fromSQL := strings.Replace(listLine, "}", `,"time":"2026-01-31 19:07:00.5+0100"}`, 1)
	for text, wantLine := range map[string]int{
		fromSQL + "\n" + fromSQL:                        2,
		"\ufeff" + listLine + "\r\n\ufeff" + listLine:   2,
		listLine + "\n# finished\n" + listLine + "\n\n": 3,
		indented + "\n" + indented:                      3,
		"[\n" + indented + ",\n" + indented + "\n]":     4,
	} {
		if list, err := parseRecordList(strings.NewReader(text)); err != nil || len(list.ranges) != 2 ||
			list.ranges[1].Line != wantLine {
			t.Errorf("%q: got %+v, %v; want a second range in line %d", text, list, err, wantLine)
		}
	}
}

func TestRereadRefusesAnotherCluster(t *testing.T) {
	upstream := clitest.Cluster(t, kfake.ClusterID("records"), kfake.SeedTopics(1, "orders"))
	file := clitest.ConfigFile(t, fmt.Sprintf("upstream: {bootstrap: [%q]}\nstate: {dir: %q}\n"+
		"policies: [{name: dlq, builtin: dlq, config: {cluster: {bootstrap: [%q]}}}]",
		upstream, t.TempDir(), withLetters(t, 1)))
	wantOutput(t, "", "redrive --topic dlq.orders --reread orders -c "+file, 2, "the DLQ is in another cluster")
}

func TestInspectFindsConfiguredNames(t *testing.T) {
	file := clitest.ConfigFile(t, fmt.Sprintf("upstream: {bootstrap: [%q]}\nstate: {dir: %q}\n"+
		"policies: [{name: dlq, builtin: dlq, config: {allowed_prefix: '', topic: '{topic}-dlt'}}]",
		clitest.Cluster(t, kfake.SeedTopics(1, "pay", "pay-dlt")), t.TempDir()))
	wantOutput(t, "", "inspect -c "+file, 0, `No dead letters in topic "pay-dlt" (all`)
}

func TestSkippedRecordsGiveBoundedOutput(t *testing.T) {
	var list strings.Builder
	for i := range 500 {
		fmt.Fprintf(&list,
			`{"topic":"orders","topic_id":"AQAAAAAAAAAAAAAAAAAAAA","partition":%d,"first":0,"last":0}`+"\n", i)
	}
	r := wantOutput(t, list.String(), "redrive --records - --reread orders --bootstrap "+withLetters(t, 0), 1,
		"orders/0/0 is skipped", "480 more skipped", "500 skipped")
	if got := strings.Count(r.Err, " is skipped"); got != 20 {
		t.Errorf("got %d named records, want 20", got)
	}
}

func TestShowPrintsOpenDeadLettersFirst(t *testing.T) {
	at := " --topic dlq.orders --bootstrap " + withLetters(t, 6)
	wantOutput(t, "", "redrive --limit 3"+at, 0, "Replayed 3 ")
	wantOutput(t, "", "discard --filter offset=4"+at, 0, "Discarded 1 dead letter")

	offsetPattern := regexp.MustCompile(`(?m)(?:^orders/0/|"source_offset":)(\d)`)
	for flags, want := range map[string]string{
		"--limit 1": "3", "--limit 2": "35", "--limit 3": "350", "--limit 6": "350124",
		"--limit 0": "012345", "--limit 3 -o json": "012",
	} {
		r := wantOutput(t, "", "show "+flags+at, 0, "secret")
		got := ""
		for _, match := range offsetPattern.FindAllStringSubmatch(r.Out, -1) {
			got += match[1]
		}
		if isCut := len(want) < 6; got != want || strings.Contains(r.Err, "--limit 0 prints all") != isCut {
			t.Errorf("%s: got the offsets %s and %q, want %s, and a hint only if some are left out",
				flags, got, r.Err, want)
		}
	}
}
