package helm

import (
	"regexp"
	"testing"
)

// A variable for audit.format would override the user's file, so the charts set it only if their values ask for that.
func TestAuditFormat(t *testing.T) {
	t.Parallel()
	variable := regexp.MustCompile(`ACKPROXY_AUDIT_(\w*FORMAT)\n +value: "?(\w+)`)
	gateway := func(t *testing.T, args ...string) (string, string, error) {
		return template(t, append(args, "--values", "golden/values/minimal.yaml")...)
	}

	for name, c := range map[string]struct {
		render    func(*testing.T, ...string) (stdout, stderr string, err error)
		set, want string
	}{
		"sidecar":           {render: sidecar, want: "DEFAULT_FORMAT=envelope"},
		"sidecar, original": {render: sidecar, set: "audit.format=original"},
		"sidecar, envelope": {render: sidecar, set: "audit.format=envelope", want: "FORMAT=envelope"},
		"gateway":           {render: gateway, want: "DEFAULT_FORMAT=envelope"},
		"gateway, original": {render: gateway, set: "config.audit.format=original"},
	} {
		out, diag, err := c.render(t, "--set", c.set)
		if err != nil {
			t.Fatalf("%s: %v\n%s", name, err, diag)
		}

		got := ""
		for _, match := range variable.FindAllStringSubmatch(out, -1) {
			got += match[1] + "=" + match[2]
		}
		if got != c.want {
			t.Errorf("%s: got the variables %q, want %q", name, got, c.want)
		}
	}
}
