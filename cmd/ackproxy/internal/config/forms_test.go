package config

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/util/files/filestest"
)

func TestFormsOfAFile(t *testing.T) {
	const clean = "upstream:\n  bootstrap: [a:1, b:2]\nstate:\n  dir: é a b\n"
	want, _ := load(t, clean, Sources{})
	if want.State.Dir != "é a b" {
		t.Fatalf("state.dir: got %q, want %q", want.State.Dir, "é a b")
	}

	for _, text := range []string{
		clean, "%YAML 1.2\n---\n" + clean + "...\n", "---\n" + clean + "---\n# end", "# caf\xe9\n" + clean,
		"state:\n    dir:   \"é\n      a b\"  \n\nupstream:\n    bootstrap: a:1, b:2,",
		"state: {dir: é a b}\nupstream:\n bootstrap:\n - PLAINTEXT://a:1,PLAINTEXT://b:2\n",
		"{\n\t\"upstream\":{\"bootstrap\":\"a:1 b:2\"},\n\t\"state\":{\"dir\":\"\\u00e9 a b\"}}",
	} {
		for name, form := range filestest.Forms(text) {
			if got, r := load(t, string(form), Sources{}); !reflect.DeepEqual(got, want) || len(r.Problems) > 0 {
				t.Errorf("%s of %q: got upstream %v, state.dir %q and problems %v, want the same as from the clean file",
					name, text, got.Upstream.Bootstrap, got.State.Dir, lines(r.Problems))
			}
		}
	}
}

func TestSchemes(t *testing.T) {
	for _, c := range []struct{ file, variable, want string }{
		{"", " SASL_SSL://a:1, b:2,", "[a:1 b:2] map[]  true []"},
		{"upstream: {bootstrap: SSL://a:1}", "b:2", "[b:2] map[]  false []"},
		{"upstream: {nodes: {1: SSL://b:2}}", "a:1", "[a:1] map[1:b:2]  true []"},
		{"upstream: {host_pattern: 'SSL://k{id}:1'}", "a:1", "[a:1] map[] k{id}:1 true []"},
		{"upstream: {tls: {enabled: true}}", "PLAINTEXT://a:1", "[a:1] map[]  true []"},
		{"upstream: {tls: {enabled: false}}", "SSL://a:1", "TLS is off, but the scheme"},
		{"", "SSL://a:1,PLAINTEXT://b:2", "for plain text"},
		{"listen: {bootstrap: SSL://localhost:1}", "", "there is no certificate"},
	} {
		config, r := load(t, c.file, Sources{Environ: []string{"ACKPROXY_UPSTREAM_BOOTSTRAP=" + c.variable}})
		u := config.Upstream
		if got := fmt.Sprintln(u.Bootstrap, u.Nodes, u.HostPattern, u.TLS.Enabled,
			lines(r.Problems)); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s, want %q in it", c, got, c.want)
		}
	}
}

func TestVariables(t *testing.T) {
	s := Sources{Environ: []string{"IP=10.0.0.1", "BROKERS=a:1,b:2", "ODD=${IP}: #x", "EMPTY="}, Builtins: builtins}
	for text, want := range map[string]string{
		"listen:\n  advertise: ${IP}":                            "Advertise:10.0.0.1",
		"upstream:\n  bootstrap: ${BROKERS}":                     "Bootstrap:[a:1 b:2]",
		"upstream: {nodes: {1: '${IP}:1'}}":                      "1:10.0.0.1:1",
		"state:\n  dir: ${ODD}/$${IP}/$IP":                       "Dir:${IP}: #x/${IP}/$IP",
		"audit: {sinks: ['file:${IP}.log']}":                     "file:10.0.0.1.log",
		"state:\n  dir: ${NONE}/a":                               "c.yaml:2:8: state.dir: the variable NONE is not set",
		"state:\n  dir: ${EMPTY}/a":                              "the variable EMPTY is not set",
		"state:\n  dir: ${IP:-a}":                                "is not a variable",
		"listen: {tls: {principal_rules: ['RULE:(.*)/${IP}/']}}": "PrincipalRules:[RULE:(.*)/${IP}/]",
	} {
		c, r := load(t, text, s)
		if got := fmt.Sprintf("%+v %s", c, lines(r.Problems)); !strings.Contains(got, want) {
			t.Errorf("%q: want %q in %s", text, want, got)
		}
	}
}

func TestVariablesInPolicies(t *testing.T) {
	type login struct {
		User     string `yaml:"user" expand:"text"`
		Password string `yaml:"password"`
	}

	c, r := load(t,
		"policies:\n- {name: a, builtin: b, config: &c {password: '${A}', user: '${A}'}}\n- {name: p, plugin: {path: /p}, config: *c}\n"+
			"- {name: c, builtin: b, config: {user: '${B}'}}",
		Sources{
			Environ:  []string{"A=1"},
			Builtins: map[string]Builtin{"b": {Settings: login{}, Check: func(*Policy, *Config) error { return nil }}},
		})
	if got := fmt.Sprintf("%s %s", c.Policies[0].Config,
		c.Policies[1].Config); got != `{"password":"${A}","user":"1"} {"password":"${A}","user":"${A}"}` {
		t.Errorf("policy settings: got %s, want only the first policy's user expanded", got)
	}
	if got := fmt.Sprint(lines(r.Problems)); !strings.Contains(got,
		"c.yaml:4:34: policies[2].config.user: the variable B is not set") {
		t.Errorf("problems: got %s, want one at 4:34 about the unset variable B", got)
	}
}

func TestLiteralDirectoryStaysInUse(t *testing.T) {
	load(t, "state:\n  dir: ${D}/ackproxy\n", Sources{})
	if err := os.MkdirAll("${D}/ackproxy", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, environ := range [][]string{nil, {"D=other"}} {
		c, r := Load(Sources{File: "c.yaml", Environ: environ})
		if c.State.Dir != "${D}/ackproxy" || len(r.Problems) > 0 ||
			!strings.Contains(fmt.Sprint(lines(r.Warnings)), "stays in use") {
			t.Errorf("got state.dir %q and report %+v, want ${D}/ackproxy and a warning that it stays in use",
				c.State.Dir, r)
		}
	}
}

func TestAdvertiseFollowsTheListener(t *testing.T) {
	for listen, want := range map[string]string{
		"bootstrap: 127.0.0.2:1":                       "127.0.0.2 0",
		"bootstrap: '[::1]:1'":                         "::1 0",
		"bootstrap: proxy.example:1":                   "proxy.example 0",
		"bootstrap: localhost:1":                       "127.0.0.1 0",
		"bootstrap: ':1', advertise: proxy.example":    "proxy.example 0",
		"bootstrap: ':1', advertise: 203.0.113.9":      "203.0.113.9 1",
		"advertise: proxy.example":                     "proxy.example 1",
		"bootstrap: 127.0.0.2:1, advertise: localhost": "localhost 1",
		"bootstrap: '[::1]:1', advertise: 127.0.0.1":   "127.0.0.1 1",
	} {
		c, r := load(t, "listen: {"+listen+"}", Sources{})
		if got := fmt.Sprintf("%s %d", c.Listen.Advertise, len(r.Warnings)); got != want || len(r.Problems) > 0 {
			t.Errorf("%s: got %s, %+v; want %s", listen, got, r, want)
		}
	}
}

func TestPortsByID(t *testing.T) {
	for port, want := range map[string]string{
		"19102": "19102 []",
		"19101": "the port of broker 1,",
		"9464":  "the port of admin.listen",
		"0":     "out of range",
	} {
		c, r := load(t, "upstream: {nodes: {1: a:1, 100001: b:1}}\nlisten: {broker_ports: {nodes: {100001: "+port+"}}}",
			Sources{})
		if got := fmt.Sprint(c.Listen.BrokerPorts.ByID()[100001], lines(r.Problems)); !strings.Contains(got, want) {
			t.Errorf("port %s: got %s, want %q in it", port, got, want)
		}
	}
}
