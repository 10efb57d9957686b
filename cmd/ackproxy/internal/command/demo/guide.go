package demo

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/remedy"
)

// This file says what a user can type.

// commandTarget returns how commands reach the proxies of the demo.
func (e *environment) commandTarget(o *Options) remedy.Target {
	t := remedy.Target{Program: e.files.program}
	switch {
	case o.Proxies > 1:
		t.Flags = slices.Concat([]string{"--from", e.auditURL(), "--rules", e.files.rulesPath()}, e.tlsFlags)
	case o.Admin != nil && o.Admin.Addr().String() != cli.DefaultAdmin:
		t.Flags = []string{"--admin", o.Admin.Addr().String()}
	}
	return t
}

func (e *environment) auditURL() string {
	return fmt.Sprintf("kafka://%s/%s", e.cluster.ListenAddrs()[0], auditTopic)
}

// suggestedCommandLines returns a few lines for the terminal.
func (e *environment) suggestedCommandLines(o *Options) (lines []string) {
	t := e.commandTarget(o)
	report := append([]string{"report", "--upstream", e.cluster.ListenAddrs()[0]}, t.Flags...)
	if o.Proxies > 1 {
		lines = append(lines, "Audit topic: --from "+e.auditURL())
	} else {
		report = append(report, e.tlsFlags...)
	}

	fault := "One member fails most of its work"
	if o.Members == 1 {
		fault = "A consumer crashes now and then"
	}

	return append(lines,
		"Rules: "+e.files.rulesPath(),
		"",
		fault+". After 20 s, find it in another terminal:",
		"  "+t.Program.Command(report...),
		`Paste the command after "Fix:", and watch the web UI. Then try:`,
		"  "+t.Program.Command(append([]string{"pause", group}, t.Flags...)...),
		"  "+t.Program.Command(append([]string{"resume", group}, t.Flags...)...),
		"")
}
