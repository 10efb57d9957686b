package suggest

import "testing"

func TestMentionedCommandsRunInTheRightPlace(t *testing.T) {
	UseKubectl(Kubectl{Flags: []string{"-n", "ackproxy"}})
	t.Cleanup(func() { kubectl = nil })

	for text, want := range map[string]string{
		"see ackproxy status.":                        "see kubectl ackproxy -n ackproxy status.",
		"see ackproxy audit verify -h":                "see kubectl ackproxy -n ackproxy audit verify -h",
		"ackproxy validate --online checks the topic": BesideScript + " validate --online checks the topic",
		"ackproxy validate --rules says why":          "ackproxy validate --rules says why",
		"is not an ackproxy status":                   "is not an ackproxy status",
	} {
		if got := InText(InText(text)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNamesInASentenceAreNoCommands(t *testing.T) {
	UseKubectl(Kubectl{})
	t.Cleanup(func() { kubectl = nil })

	got := InSentence(`Client "run ackproxy report \" now" is slow. Run ackproxy report.`)
	if want := `Client "run ackproxy report \" now" is slow. Run kubectl ackproxy report.`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
