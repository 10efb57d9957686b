package demo

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/remedy"
)

// This file says what a user can type.

// target returns how commands reach the proxies of the demo.
func (s *stage) target(o *Options) remedy.Target {
	t := remedy.Target{Program: s.files.program}
	switch {
	case o.Proxies > 1:
		t.Flags = slices.Concat([]string{"--from", s.auditURL(), "--rules", s.files.rules()}, s.tlsFlags)
	case o.Admin != nil && o.Admin.Addr().String() != cli.DefaultAdmin:
		t.Flags = []string{"--admin", o.Admin.Addr().String()}
	}
	return t
}

func (s *stage) auditURL() string {
	return fmt.Sprintf("kafka://%s/%s", s.cluster.ListenAddrs()[0], auditTopic)
}

// guide returns a few lines for the terminal.
func (s *stage) guide(o *Options) (lines []string) {
	t := s.target(o)
	report := append([]string{"report", "--upstream", s.cluster.ListenAddrs()[0]}, t.Flags...)
	if o.Proxies > 1 {
		lines = append(lines, "Audit topic: --from "+s.auditURL())
	} else {
		report = append(report, s.tlsFlags...)
	}
	fault := "One member fails most of its work"
	if o.Members == 1 {
		fault = "A consumer crashes now and then"
	}
	return append(lines,
		"Rules: "+s.files.rules(),
		"",
		fault+". After 20 s, find it in another terminal:",
		"  "+t.Program.Command(report...),
		`Paste the command after "Fix:", and watch the web UI. Then try:`,
		"  "+t.Program.Command(append([]string{"pause", group}, t.Flags...)...),
		"  "+t.Program.Command(append([]string{"resume", group}, t.Flags...)...),
		"")
}
