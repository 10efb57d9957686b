package dlq

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/spool"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func TestPurgeAsksFirst(t *testing.T) {
	at := " --topic dlq.orders --bootstrap " + withLetters(t, 4)
	wantOutput(t, "", "purge"+at, 0, "No dead letter is to be deleted", "4 dead letters: open")
	wantOutput(t, "", "discard --filter offset.in=0,1,2"+at, 0, "Discarded 3")

	const plan = `Would delete 3 dead letters from topic "dlq.orders": 0 replayed, 3 discarded, 0 accepted.`
	wantOutput(t, "", "purge --dry-run"+at, 0, plan, "Would move 1 dead letter", "up to 1 minute longer",
		"stay on the brokers' disks", "--rewrite", `topic "orders", which the records came from`, "spools")
	for _, answer := range []string{"", "\n", "no\n", "yes, but\n"} {
		wantOutput(t, answer, "purge"+at, 1, plan, "nothing was deleted")
	}

	input, writer, err := os.Pipe() // it stays open, like the input of a job
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	defer writer.Close()
	var out bytes.Buffer
	if status := clitest.Execute(strings.Fields("dlq purge"+at), input, &out, &out); status != 2 ||
		!strings.Contains(out.String(), "add --yes") {
		t.Errorf("without a terminal: got %d and %s, want 2 and advice", status, &out)
	}

	wantOutput(t, "yes\n", "purge --filter offset.in=0,3"+at, 0, "Deleted 1 dead letter", "also matches 1 open", "dlq discard")
	var result redrive.PurgeResult
	printed := wantOutput(t, "", "purge --yes -o json"+at, 0, `"done":true`)
	if err := json.Unmarshal([]byte(printed.Out), &result); err != nil || result.Deleted != 2 || result.Kept.Open != 1 {
		t.Errorf("got %s (error %v), want 2 deleted and 1 open", printed.Out, err)
	}
}

func TestPurgeFailsIfChosenLettersStay(t *testing.T) {
	for _, result := range []redrive.PurgeResult{
		{Kept: redrive.PurgeKept{OnlyPayload: 1}}, {Kept: redrive.PurgeKept{HigherCount: 1}}, {BehindTransaction: 1}, {Arrived: 1},
	} {
		if explainUndeletedLetters(result) == nil {
			t.Errorf("%+v: got no error", result)
		}
	}
	if err := explainUndeletedLetters(redrive.PurgeResult{Kept: redrive.PurgeKept{Open: 1, Filtered: 1}}); err != nil {
		t.Errorf("got %v for dead letters that were not chosen", err)
	}
}

func TestIgnoreGroupsFlag(t *testing.T) {
	parse := func(args ...string) (cmd *cobra.Command, all bool, names []string, err error) {
		cmd = &cobra.Command{}
		addIgnoreGroupsFlag(cmd, &all, &names, "")
		err = cmd.ParseFlags(args)
		return cmd, all, names, err
	}
	for args, want := range map[string]struct {
		all   bool
		names []string
	}{
		"":                                      {},
		"--ignore-groups":                       {all: true},
		"--ignore-groups=true":                  {all: true},
		"--ignore-groups=false":                 {},
		"--ignore-groups=t":                     {names: []string{"t"}},
		`--ignore-groups="true"`:                {names: []string{"true"}},
		`--ignore-groups=a,"b,c"`:               {names: []string{"a", "b,c"}},
		"--ignore-groups=a --ignore-groups=b,c": {names: []string{"a", "b", "c"}},
	} {
		given := strings.Fields(args)
		for range 2 { // the second time as a suggested command has it
			cmd, all, names, err := parse(given...)
			if err != nil || all != want.all || !slices.Equal(names, want.names) {
				t.Errorf("%q: got %t, %q, %v; want %+v", given, all, names, err, want)
			}
			given = givenIgnoreGroups(cmd)
		}
	}

	for _, arg := range []string{"--ignore-groups=", "--ignore-groups=a,"} { // as from an unset variable
		if _, _, _, err := parse(arg); err == nil {
			t.Errorf("%s: got no error", arg)
		}
	}
}

// The proxy would write the payload after the purge. The command runs in another directory than the proxy.
func TestPurgeNamesAPayloadInTheSpool(t *testing.T) {
	file := dlqConfig(t, withLetters(t, 1), "state")
	store, err := spool.Open(filepath.Join(filepath.Dir(file), "state", "dlq-dead"), spool.Options{MaxBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	facts := letter.Letter{Group: "billing", Topic: "orders", TopicID: codec.UUID{1}, Payload: letter.Full, Time: time.Now()}
	spare := letter.Record{Topic: "dlq.orders", Key: []byte("olga"), Headers: facts.Headers(letter.KIP1191)}
	queue, err := store.Queue("@dlq.orders!spare!refused")
	if err != nil {
		t.Fatal(err)
	}
	if err := queue.Append(t.Context(), spare.Append(nil)); err != nil {
		t.Fatal(err)
	}

	command := "purge --yes --topic dlq.orders -c " + file
	wantOutput(t, "", command+" --filter key=olga", 1, "payload of 1 matching dead letter", "--delete-payloads")
	wantOutput(t, "", command+" --filter key=bob", 0, "the filter matches no dead letter")
}
