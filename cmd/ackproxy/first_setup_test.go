package main

import (
	"regexp"
	"strings"
	"testing"
)

// Without a rules file, the command that report prints in an incident needs a restart.
func TestEachFirstSetupHasARulesFile(t *testing.T) {
	t.Parallel()
	firstRun := regexp.MustCompile(`(?ms)\A.*?^(ackproxy run |helm install |docker run ).*?^` + "```")
	for page, want := range map[string]string{
		"README.md":            "--rules",
		"docs/sidecar.md":      "--rules",
		"docs/gateway.md":      "--rules",
		"docs/fleet.md":        "--rules",
		"docs/dead-letters.md": "--rules",
		"docs/tls.md":          "--rules",
		"docs/policies.md":     "--rules",
		"docs/kubernetes.md":   "ackproxy.io/rules",
	} {
		setup := firstRun.FindString(readFromRoot(t, page))
		usesInit := strings.Contains(setup, "\nackproxy init ") && strings.Contains(setup, "run -c ackproxy.yaml")
		if !usesInit && (!strings.Contains(setup, "rules: []") || !strings.Contains(setup, want)) {
			t.Errorf("%s: want its first setup to create a rules file, and to name it with %s", page, want)
		}
	}
}

func TestEachContainerHasARulesFile(t *testing.T) {
	t.Parallel()
	pages := readFromRoot(t, "docs/sidecar.md") + readFromRoot(t, "docs/gateway.md")
	commands := regexp.MustCompile("(?ms)^docker run .*?^```").FindAllString(pages, -1)
	if len(commands) == 0 {
		t.Fatal("want docker run commands in the guides, got none")
	}
	for _, command := range commands {
		if !strings.Contains(command, "ACKPROXY_RULES") {
			t.Errorf("want ACKPROXY_RULES in\n%s", command)
		}
	}
}
