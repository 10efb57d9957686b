package config

import (
	"errors"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/ackproxy/ackproxy/policy/dlq"
)

const mib = 1 << 20

// fit loads a file in a container of so many MiB, and returns the settings of its dlq policies too.
func fit(t *testing.T, text string, limit int64, environ ...string) (Config, []dlq.Config, string) {
	t.Helper()
	builtins := map[string]Builtin{"dlq": {Decides: true, Check: func(*Policy, *Config) error { return nil }}}
	c, r := load(t, text, Sources{Memory: ContainerLimit(limit * mib), Builtins: builtins, Environ: environ})
	if len(r.Problems) > 0 {
		t.Fatalf("loading the configuration: got problems %v, want none", lines(r.Problems))
	}

	var letters []dlq.Config
	for _, p := range c.Policies {
		parsed, err := dlq.ParseWithUpstream(p.Config, c.Upstream.Client())
		if err != nil {
			t.Fatalf("parsing the DLQ settings %s, fitted to %d MiB: %v", p.Config, limit, err)
		}
		letters = append(letters, parsed)
	}
	return c, letters, strings.Join(lines(r.Warnings), "\n")
}

func withDLQ(config string) string {
	return "policies: [{name: a, builtin: dlq, config: {" + config + "}}]\n"
}

func TestBudgetsFitEveryLimit(t *testing.T) {
	for _, text := range []string{
		"", withDLQ(""), "policies: [{name: a, builtin: dlq}]",
		"policies: [{name: a, builtin: dlq}, {name: b, builtin: dlq}]",
		withDLQ("max_record: 2MiB"), "protocol: {keep_records: 4MiB}\n" + withDLQ("memory: 2MiB, max_record: 2MiB"),
	} {
		for limit := int64(64); limit < 2000; limit += limit / 3 {
			c, letters, warnings := fit(t, text, limit)
			sum := c.Protocol.MaxBuffered
			for i, d := range letters {
				sum += d.MostMemory()
				if i == 0 {
					sum += c.Protocol.KeepRecords
				}
				if d.MaxRecord < mib+64<<10 {
					t.Errorf("%q in %d MiB: max_record is %d, too small for a record of a broker's default size",
						text, limit, d.MaxRecord)
				}
			}

			if sum > ContainerLimit(limit*mib).bytesForBudgets() || warnings != "" {
				t.Errorf("%q in %d MiB: got budgets of %d MiB and warnings %q, want them to fit without warnings",
					text, limit, sum/mib, warnings)
			}
		}
	}
}

func TestBudgetsThatFitStay(t *testing.T) {
	for text, limit := range map[string]int64{"": 512, withDLQ(""): 640, withDLQ("memory: 1GiB"): 0} {
		c, letters, _ := fit(t, text, limit)
		if c.Protocol != Defaults().Protocol || c.Memory.Lowered != nil ||
			len(letters) > 0 && (letters[0].MaxRecord != 32*mib || c.Policies[0].Timeout != 0) {
			t.Errorf("%q in %d MiB: got protocol %+v and memory %+v, want unchanged budgets and timeout",
				text, limit, c.Protocol, c.Memory)
		}
	}

	// The default limit of the charts keeps a whole fetch, so it needs no source.
	if c, _, warnings := fit(t, withDLQ("cluster: {bootstrap: [k:1]}"),
		512); c.Protocol.KeepRecords <= defaultFetchBytes || c.Protocol.MaxBuffered/4 <= defaultFetchBytes ||
		warnings != "" {
		t.Errorf("in 512 MiB: got protocol %+v and warnings %q, want budgets above a default fetch and no warnings",
			c.Protocol, warnings)
	}
}

func TestTimeToFetchAgain(t *testing.T) {
	for text, want := range map[string]time.Duration{
		withDLQ(""): 15 * time.Second,
		"policies: [{name: a, builtin: dlq, timeout: 3s}]": 3 * time.Second,
	} {
		if c, _, _ := fit(t, text, 64); c.Policies[0].Timeout != want {
			t.Errorf("%s: got timeout %v, want %v", text, c.Policies[0].Timeout, want)
		}
	}
}

func TestBudgetsThatCannotFit(t *testing.T) {
	for _, c := range []struct {
		text, variable string
		limit          int64
		want           []string
	}{
		{"protocol: {max_buffered: 256MiB}", "", 128,
			[]string{"c.yaml:1:", "protocol.max_buffered is 256MiB", "memory limit of 128 MiB"}},
		{withDLQ("memory: 64MiB"), "ACKPROXY_PROTOCOL_KEEP_RECORDS=1GiB", 256,
			[]string{"environment: ACKPROXY_PROTOCOL_KEEP_RECORDS",
				"protocol.keep_records is 1GiB, policies[0].config.memory is 64MiB"}},
		{withDLQ("max_record: 32MiB"), "", 64, []string{"c.yaml:1:", "policies[0].config.max_record is 32MiB"}},
		{withDLQ(""), "", 24, []string{"too small even for the smallest budgets"}},
		{withDLQ("cluster: {bootstrap: [k:1]}"), "", 64, []string{"there is no source"}},
	} {
		t.Run(c.want[len(c.want)-1], func(t *testing.T) {
			_, _, warnings := fit(t, c.text, c.limit, c.variable)
			for _, want := range c.want {
				if !strings.Contains(warnings, want) || strings.Contains(warnings, "\n") {
					t.Errorf("want one warning with %q, got %q", want, warnings)
				}
			}
		})
	}

	c, letters, _ := fit(t, "protocol: {max_buffered: 256MiB}\n"+withDLQ(""), 256)
	if c.Protocol.MaxBuffered != 256*mib || letters[0].MaxRecord < 8*mib {
		t.Errorf("got max_buffered %d and max_record %d, want 256 MiB and at least 8 MiB",
			c.Protocol.MaxBuffered, letters[0].MaxRecord)
	}
}

// The table in the manual has the sizes that a limit gives.
func TestSizingTable(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/sizing.md")
	if err != nil {
		t.Fatal(err)
	}

	for _, limit := range []int64{64, 128, 256, 512, 640} {
		alone, _, _ := fit(t, "", limit)
		c, letters, _ := fit(t, withDLQ(""), limit)
		row := fmt.Sprintf("| %dMi |", limit)
		for _, bytes := range []int64{alone.Protocol.MaxBuffered, c.Protocol.MaxBuffered, c.Protocol.KeepRecords,
			letters[0].Memory, letters[0].MaxRecord, min(c.Memory.LargestBatch, 128*mib)} {
			row += " " + strings.TrimSuffix(fmt.Sprintf("%.1f", math.Floor(float64(bytes)/mib*10)/10), ".0") + " |"
		}
		if !strings.Contains(string(page), row) {
			t.Errorf("docs/sizing.md lacks the row\n%s", row)
		}
	}
}

func TestMemoryLimit(t *testing.T) {
	failing := func(err error) memlimit.Provider { return func() (uint64, error) { return 0, err } }
	for name, c := range map[string]struct {
		cgroup   memlimit.Provider
		variable int64
		want     MemoryLimit
	}{
		"cgroup":           {memlimit.Limit(1000 * mib), 0, MemoryLimit{Go: 900 * mib, Container: 1000 * mib}},
		"small cgroup":     {memlimit.Limit(64 * mib), 0, MemoryLimit{Go: 40 * mib, Container: 64 * mib}},
		"no limit":         {failing(memlimit.ErrNoLimit), 0, MemoryLimit{}},
		"no cgroup":        {failing(memlimit.ErrNoCgroup), 0, MemoryLimit{}},
		"no Linux":         {failing(memlimit.ErrCgroupsNotSupported), 0, MemoryLimit{}},
		"only GOMEMLIMIT":  {failing(memlimit.ErrNoLimit), 700 * mib, MemoryLimit{Go: 700 * mib, Overridden: true}},
		"lower GOMEMLIMIT": {memlimit.Limit(1000 * mib), 700 * mib, MemoryLimit{Go: 700 * mib, Overridden: true}},
		"higher GOMEMLIMIT": {memlimit.Limit(1000 * mib), 2000 * mib, MemoryLimit{
			Go:         900 * mib,
			Container:  1000 * mib,
			Overridden: true,
		}},
		"GOMEMLIMIT off": {failing(memlimit.ErrNoLimit), math.MaxInt64, MemoryLimit{Overridden: true}},
	} {
		if got, err := memoryLimit(c.cgroup, c.variable); got != c.want || err != nil {
			t.Errorf("%s: got %#v, %v; want %#v", name, got, err, c.want)
		}
	}

	torn := errors.New("a torn file")
	if got, err := memoryLimit(failing(torn), 700*mib); got.Go != 700*mib || !errors.Is(err, torn) {
		t.Errorf("memoryLimit with an unreadable cgroup: got %#v and error %v, want 700 MiB and the read error",
			got, err)
	}
}

func TestStockPluginSharesTheLimit(t *testing.T) {
	for _, limit := range []int64{64, 128, 512, 4096} {
		c, letters, warnings := fit(t, "policies: [{name: a, plugin: {stock: dlq}}]", limit)
		m := c.Memory
		fits := m.Stock["a"] > letters[0].MostMemory() && m.Proxy > c.Protocol.MaxBuffered+c.Protocol.KeepRecords
		if !fits || m.Proxy+m.Stock["a"] != ContainerLimit(limit*mib).Go || warnings != "" {
			t.Errorf("in %d MiB: got %+v and warnings %q, want shares that cover their budgets and add up to the limit",
				limit, m, warnings)
		}
	}
}

func TestApplyMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for limit, want := range map[MemoryLimit]int64{
		{}:                              9 << 30,
		{Go: 4 << 30}:                   2 << 30,
		{Go: 4 << 30, Overridden: true}: 9 << 30,
	} {
		debug.SetMemoryLimit(9 << 30)
		limit.Apply(0.5)
		if got := debug.SetMemoryLimit(-1); got != want {
			t.Errorf("%#v: got the limit %d, want %d", limit, got, want)
		}
	}
}
