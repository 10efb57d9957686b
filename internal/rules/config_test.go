package rules

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

func TestMistakesAndWarnings(t *testing.T) {
	t.Parallel()
	const before = `rules:
- {name: early, match: {group: "a*", type: reject, delivery_count: 1..2}, do: {change: release}}
- {name: late, match: {group: ab, type: reject, delivery_count: 3..}, do: {delay: 1s}}
- {name: dry, match: {type: reject}, do: {delay: 1s}, dry_run: true}
- `

	for rule, want := range map[string]string{
		`{match: {type: reject}, do: {change: release}}`:                        "has no name",
		`{name: early, match: {type: reject}, do: {change: release}}`:           "rules[0] has this name",
		`{name: x, do: {change: release}}`:                                      "match has no type",
		`{name: x, match: {type: [reject, accept]}, do: {change: release}}`:     "never changes or delays an Accept",
		`{name: x, match: {type: reject}, do: {change: accept}}`:                `cannot change an acknowledgement to "accept"`,
		`{name: x, match: {type: renew}, do: {change: release}}`:                "a Renew cannot become a Release",
		`{name: x, match: {type: reject}, do: {change: reject}}`:                "does nothing",
		`{name: x, match: {type: reject}, do: {change: release, double: true}}`: "there is no delay",
		`{name: x, match: {type: reject}, do: {change: release}, dryrun: true}`: "unknown key",

		`{name: x, match: {type: reject, group: ab}, do: {delay: 1s}}`:             "warning: rules[3]: the rule x can never match, because early or late",
		`{name: x, match: {type: release, group: []}, do: {delay: 1s}}`:            "warning: rules[3].match.group: the rule can never match",
		`{name: x, match: {type: release, proxy: ""}, do: {delay: 1s}}`:            "warning: rules[3].match.proxy: an empty name",
		`{name: x, match: {type: reject, topic: "a, b"}, do: {delay: 1s}}`:         "warning: rules[3].match.topic",
		`{name: x, match: {type: reject, principal: alice}, do: {delay: 1s}}`:      "warning: rules[3].match.principal",
		`{name: x, match: {type: reject, delivery_count: 26}, do: {delay: 1s}}`:    "warning: rules[3].match.delivery_count",
		`{name: x, match: {type: renew}, do: {change: reject}}`:                    "warning: rules[3].match.type: the rule rejects each record",
		`{name: x, match: {type: renew, key: k}, do: {change: reject, delay: 1s}}`: "warning: rules[3].do.delay: has no effect",
		`{name: x, match: {type: reject}, do: {delay: 1m}}`:                        "warning: rules[3].do.delay: no delay is longer",
		`{name: x, match: {type: reject, group: ac}, do: {delay: 1s}}`:             "",
		`{name: x, match: {type: [reject, release], group: ab}, do: {delay: 1s}}`:  "",
	} {
		_, m := Parse([]byte(before + rule))
		found := slices.Concat(m.All, m.Warnings)
		text, isWarning := strings.CutPrefix(want, "warning: ")
		switch {
		case want == "" && len(found) == 0:
		case want == "" || len(found) != 1 || isWarning != (len(m.All) == 0) || found[0].Line != 5 ||
			!strings.Contains(found[0].Error(), text):
			t.Errorf("%s: %v, want %q in line 5", rule, found, want)
		}
	}
}

func TestMatchHasTheKeysOfChaos(t *testing.T) {
	t.Parallel()
	for _, key := range settings.Keys(chaos.Match{}) {
		if !slices.ContainsFunc(settings.Keys(Match{}), func(k settings.Key) bool { return k.Name == key.Name }) {
			t.Errorf("Match lacks the key %s of chaos.Match", key.Name)
		}
	}
}

func TestReload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}

		// The kubelet links the file into ..data, and replaces that link.
		dir := t.TempDir()
		file := filepath.Join(dir, "rules.yaml")
		must(os.Symlink("..data/rules.yaml", file))
		swap := func(text string) {
			version := t.TempDir()
			if text != "missing" {
				must(os.WriteFile(filepath.Join(version, "rules.yaml"), []byte(text), 0o600))
			}
			must(os.Symlink(version, dir+"/..new"))
			must(os.Rename(dir+"/..new", dir+"/..data"))
		}

		swap("rules: []")
		r := newRig(t, fmt.Sprintf("file: %q", file), Options{})
		sets := make(chan *Set, 100)
		r.rules.Watch(func(s *Set) { sets <- s })
		defer r.rules.Close()

		time.Sleep(pollInterval / 2)

		for _, step := range []struct {
			text, want string
			stays      time.Duration
			broken     bool
			sets       int
		}{
			{retry, "j", pollInterval, false, 1}, // perhaps half written
			{retry + "\n", "l", 10 * time.Second, false, 2},
			{"rules: [", "l", 10 * time.Second, true, 2},
			{"", "l", 10 * time.Second, true, 2},
			{"missing", "l", 10 * time.Second, true, 2},
			{strings.Repeat("#", MaxFileBytes+1), "l", 3 * time.Second, true, 2},
			{retry + "\n", "l", 10 * time.Second, false, 2},
			{"rules:\n# none", "j", 10 * time.Second, false, 3},
		} {
			swap(step.text)
			time.Sleep(step.stays)
			if got := forwarded(r.decide(request("j", 1))); got != step.want ||
				r.rules.fileBroken.Load() != step.broken || len(sets) != step.sets {
				t.Errorf("%.30q: got %s, broken %v, %d sets, want %s, %v, %d",
					step.text, got, r.rules.fileBroken.Load(), len(sets), step.want, step.broken, step.sets)
			}
		}

		if n := r.log.count("the previous rules stay active"); n != 4 {
			t.Errorf("%d warnings for 4 unusable files", n)
		}
	})
}

func TestTruncatedFileIsRefused(t *testing.T) {
	t.Parallel()
	for text, valid := range map[string]bool{
		"":                         false,
		"# generated\n":            false,
		"rules:\n# - turned off\n": true,
		"rules: []\n":              true,
	} {
		if _, found := Parse([]byte(text)); (found.Err() == nil) != valid {
			t.Errorf("%q: got error %v, want valid = %v", text, found.Err(), valid)
		}
	}
}
