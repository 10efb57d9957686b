package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/policy/endpoints"
)

var update = flag.Bool("update", false, "rewrite the pages of the docs that are generated from the program")

const configurationIntro = `# Configuration

Every setting, with its default. This page is generated from the source: run ` + "`make docs`" + ` to update it.

[config.example.yaml](../../config.example.yaml) is a file with the defaults of the first table. ` +
	"`ackproxy validate -c FILE`" + ` checks your file.

- In a key, ` + "`[]`" + ` stands for each entry of a list, and ` + "`NAME`" + ` for a name that you choose.
- Durations have the units ms, s, m, h and d, as in ` + "`1m30s`" +
	`. Sizes are numbers of bytes, or have the units KiB, MiB and GiB.
- Most settings can also be environment variables: ` + "`listen.bootstrap` is `ACKPROXY_LISTEN_BOOTSTRAP`" + `.
  ` + "`ackproxy help environment`" + ` lists them all.
`

// sharedSection is a section that occurs in several places. The page prints its keys once, and links there.
type sharedSection struct {
	title, intro string
	of           any
	places       []string // the keys that hold one; the page prints the keys of the first
}

var sharedSections = []sharedSection{
	{"An audit sink", "Each entry of `sinks` in the policy `audit` has the same keys.", audit.Sink{},
		[]string{"audit.sinks[]", "sinks[]"}},
	{"A cluster",
		"These keys say how ackproxy itself connects and authenticates. They are the same below `cluster` of a Kafka sink, and below\n" +
			"`cluster`, `source` and `clusters.NAME` of the policy `dlq`. A `--source` file has the same keys without the prefix `cluster.`.\n" +
			"`kafka_client` has the same `tls` and `sasl` keys, and supplies [their defaults](credentials.md).",
		kafkaclient.Cluster{},
		[]string{"cluster", "clusters.NAME", "source"}},
}

// TestConfigurationPage compares docs/reference/configuration.md with the program. Each setting needs a help text.
func TestConfigurationPage(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	b.WriteString(configurationIntro)

	for _, s := range []struct {
		title string
		of    any
	}{
		{"The file", config.Config{}},
		{"`config` of the policy `rules`", rules.Config{}},
		{"`config` of the policy `dlq`", dlq.Config{}},
		{"`config` of the policy `endpoints`", endpoints.Config{}},
		{"`config` of the policy `audit`", audit.LogConfig{}},
	} {
		fmt.Fprintf(&b, "\n## %s\n\n%s", s.title, settingsTable(t, s.of))
	}

	for _, s := range sharedSections {
		keys := withoutSharedSections(t, settings.Keys(s.of))
		for i := range keys {
			keys[i].Name = settings.Join(s.places[0], keys[i].Name)
		}
		fmt.Fprintf(&b, "\n## %s\n\n%s\n\n%s", s.title, s.intro, keysTable(t, keys))
	}

	if n := strings.Count(b.String(), "sasl.mechanism`"); n != 1 {
		t.Errorf("the page has the keys of a cluster %d times: add the new place to sharedSections", n)
	}
	compareDocument(t, "../../docs/reference/configuration.md", b.String())
}

// withoutSharedSections replaces the keys of each shared section by a link in the help of the key that holds it.
func withoutSharedSections(t *testing.T, keys []settings.Key) []settings.Key {
	t.Helper()
	for _, section := range sharedSections {
		own := settings.Keys(section.of)
		for _, place := range section.places {
			first := slices.IndexFunc(keys, func(k settings.Key) bool { return strings.HasPrefix(k.Name, place+".") })
			if first < 0 {
				continue
			}

			for i, want := range own {
				if got := keys[first+i]; got.Name != place+"."+want.Name || got.Default != want.Default {
					t.Fatalf("%s is not the key %s of %q", got.Name, want.Name, section.title)
				}
			}

			keys[first-1].Help += fmt.Sprintf(". For the keys below it, see [%s](#%s)",
				strings.ToLower(section.title), anchor(section.title))
			keys = slices.Delete(keys, first, first+len(own))
		}
	}

	return keys
}

// settingsTable returns a table of the settings of a struct.
func settingsTable(t *testing.T, of any) string {
	t.Helper()
	keys := slices.DeleteFunc(settings.Keys(of), isInOptionalSection) // the section "A cluster" has these keys
	return keysTable(t, withoutSharedSections(t, keys))
}

func keysTable(t *testing.T, keys []settings.Key) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("| Key | Default | Values | Meaning |\n|---|---|---|---|\n")

	for _, k := range keys {
		if k.Help == "" {
			t.Errorf("%s has no help", k.Name)
		}
		standard := k.Default
		if k.List && standard != "" {
			standard = "[" + strings.ReplaceAll(standard, ",", ", ") + "]"
		}
		if standard != "" {
			standard = "`" + standard + "`"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", k.Name, standard, k.Values, k.Help)
	}

	return b.String()
}

// compareDocument fails if a page differs from the text that the program generates. With -update it writes the page.
func compareDocument(t *testing.T, page, want string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(text) != want {
		t.Errorf("%s is out of date: run make docs", page)
	}
}

// compareBlock does the same for the generated part of a page that is otherwise written by hand.
func compareBlock(t *testing.T, page, want string) {
	t.Helper()
	const begin, end = "<!-- make docs -->\n", "<!-- end -->\n"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}

	before, rest, found := strings.Cut(string(text), begin)
	_, after, ended := strings.Cut(rest, end)
	if !found || !ended {
		t.Fatalf("%s has no %q that ends with %q", page, begin, end)
	}
	compareDocument(t, page, before+begin+want+end+after)
}
