package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// The variable of each setting accepts the default. Invalid values are refused with a hint.
func TestSettings(t *testing.T) {
	var names []string
	for _, s := range Settings() {
		names = append(names, s.Env)
		if s.Default != "" {
			c, r := Load(Sources{Environ: []string{s.Env + "=" + s.Default}})
			if len(r.Problems) > 0 || !reflect.DeepEqual(c, Defaults()) {
				t.Errorf("%s=%s: got problems %v and %+v, want no problems and the defaults",
					s.Env, s.Default, lines(r.Problems), c)
			}
		}

		c, r := Load(Sources{Environ: []string{s.Env + "=no such:value"}})
		if s.Path == "state.dir" && c.State.Dir == "no such:value" ||
			s.Path == "audit.instance" && c.Audit.Instance == "no such:value" {
			continue
		}

		// alone, without the settings that it needs
		alone := strings.Contains(s.Path, ".tls.") && len(r.Problems) == 1 &&
			strings.Contains(r.Problems[0].Problem, "TLS")
		if !alone && (len(r.Problems) != 1 || r.Problems[0].Key != s.Env) || r.Problems[0].Hint == "" {
			t.Errorf("invalid %s: got problems %v, want one that names the variable and has a hint; configuration: %+v",
				s.Env, lines(r.Problems), c)
		}
	}

	if len(names) < 20 || !slices.Contains(names, "ACKPROXY_LISTEN_BROKER_PORTS_BASE") ||
		!slices.Contains(names, "ACKPROXY_PROTOCOL_TXN_SHARE_ACKNOWLEDGE_API_KEY") {
		t.Errorf("variables: got %v, want at least 20, including the base port and the TxnShareAcknowledge key", names)
	}
}
