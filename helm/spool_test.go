package helm

import (
	"strings"
	"testing"
)

// A pod without a volume has a spool, and Kubernetes does not evict it for that. What the user has set stays.
func TestSpoolFitsTheDisk(t *testing.T) {
	t.Parallel()
	const policy = "config.upstream.bootstrap={kafka:9092},brokers.ids={0},config.policies[0].name=letters,config.policies[0].builtin=dlq"
	const own = ",config.policies[0].config."
	for _, c := range []struct{ values, has, lacks string }{
		{"", "sizeLimit: 1088Mi", "on_failure"},
		{own + "spool.max_bytes=2GiB", "sizeLimit: 2112Mi", "on_failure"},
		{own + "on_failure={release,withhold}", "sizeLimit: 64Mi", "- spool"},
		{",state.sizeLimit=64Mi", "max_bytes: 16MiB", "sizeLimit: 1088Mi"},
		{",state.sizeLimit=1Gi" + own + "spool.max_bytes=900MiB", "max_bytes: 900MiB", "sizeLimit: 964Mi"},
		{",resources.limits.ephemeral-storage=232Mi", "max_bytes: 100MiB", "on_failure"},
	} {
		out, diag, err := template(t, "--set", policy+c.values)
		if err != nil || !strings.Contains(out, c.has) || strings.Contains(out, c.lacks) {
			t.Errorf("%s: want %q and no %q: %v\n%s%s", c.values, c.has, c.lacks, err, diag, out)
		}
	}
	out, diag, err := template(t, "--set", strings.Replace(policy, "builtin", "plugin.stock", 1))
	if err != nil || !strings.Contains(out, "sizeLimit: 1088Mi") {
		t.Errorf("the stock plugin has no room for its spool: %v\n%s%s", err, diag, out)
	}
}
