//go:build dist

package packaging

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const configFile = "/etc/ackproxy/ackproxy.yaml"

// machine is a directory into which dpkg installs.
type machine struct {
	t           *testing.T
	root, stubs string
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t, root: t.TempDir(), stubs: t.TempDir()}
	write(t, m.root+"/var/lib/dpkg/status", "")
	for _, name := range []string{"getent", "systemctl"} { // the scripts must not change the real machine
		write(t, m.stubs+"/"+name, "#!/bin/sh\n")
	}
	return m
}

// install returns the output of dpkg, and the configuration afterwards.
func (m *machine) install(deb string, flags ...string) (output, config string) {
	m.t.Helper()
	args := []string{"PATH=" + m.stubs + ":" + os.Getenv("PATH"), "dpkg", "--root", m.root, "--log", m.root + "/log",
		"--force-not-root,script-chrootless,depends,bad-path,unsafe-io"}
	args = append(args, flags...)
	output = run(m.t, m.root, "env", append(args, "-i", deb)...)
	if left, _ := filepath.Glob(m.root + configFile + ".keep*"); left != nil {
		m.t.Errorf("%q is left", left)
	}
	return output, run(m.t, m.root, "cat", m.root+configFile)
}

// earlierDeb returns a package with the configuration of a release that did not rotate.
func earlierDeb(t *testing.T) string {
	dir := t.TempDir()
	write(t, dir+"/p/DEBIAN/control", "Package: ackproxy\nVersion: 0.0.1\nArchitecture: all\nMaintainer: The ackproxy authors\nDescription: earlier\n")
	write(t, dir+"/p/DEBIAN/conffiles", configFile+"\n")
	write(t, dir+"/p"+configFile, run(t, "..", "git", "show", "603c00e:packaging/ackproxy.yaml"))
	run(t, dir, "chmod", "0755", "p/DEBIAN")
	run(t, dir, "dpkg-deb", "--root-owner-group", "-b", "p", "earlier.deb")
	return dir + "/earlier.deb"
}

func TestRetentionOfTheDeb(t *testing.T) {
	earlier, current := earlierDeb(t), artifact(t, "*_ARCH.deb")
	changed := "audit: {sinks: [{type: file, path: /var/log/ackproxy/audit.jsonl}]}\n"
	upgrade := func(m *machine) { m.install(earlier) }
	edit := func(m *machine) {
		m.install(earlier)
		write(m.t, m.root+configFile, changed)
	}
	for name, c := range map[string]struct {
		before             func(*machine)
		flag, want, output string
	}{
		"new":                   {func(*machine) {}, "--force-confold", "max_age: 30d", ""},
		"upgrade":               {upgrade, "--force-confold", "max_age: 0s", ""},
		"changed and kept":      {edit, "--force-confold", changed, "does not rotate"},
		"changed and replaced":  {edit, "--force-confnew", "max_age: 0s", ""},
		"new beside an old log": {func(m *machine) { write(m.t, m.root+"/var/log/ackproxy/audit.jsonl", "") }, "--force-confold", "max_age: 0s", ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			c.before(m)
			for range 2 { // the next upgrade changes nothing
				output, config := m.install(current, c.flag)
				if !strings.Contains(config, c.want) || !strings.Contains(output, c.output) {
					t.Errorf("want %q and %q:\n%s\n%s", c.want, c.output, config, output)
				}
			}
		})
	}
}

func TestRulesFileOfTheDeb(t *testing.T) {
	const rulesFile, own = "/etc/ackproxy/rules.yaml", "rules: [] # ours\n"
	m, deb := newMachine(t), artifact(t, "*_ARCH.deb")
	_, config := m.install(deb)
	if rules := run(t, m.root, "cat", m.root+rulesFile); !strings.Contains(config, "\nrules: "+rulesFile) || !strings.HasPrefix(rules, "rules: []") {
		t.Errorf("a new installation has the rules %q, want an empty list that the configuration names:\n%s", rules, config)
	}
	write(t, m.root+rulesFile, own)
	m.install(deb)
	if rules := run(t, m.root, "cat", m.root+rulesFile); !strings.Contains(rules, "# ours") {
		t.Errorf("after an upgrade, the rules are %q, want %q", rules, own)
	}
}
