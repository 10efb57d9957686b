package rules

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWhoHasSlowStart(t *testing.T) {
	t.Parallel()
	const (
		ago     = ", until: 1999-12-31T23:50:00Z" // synctest begins in 2000
		earlier = ", until: 1999-12-31T23:40:00Z"
		billing = "match: {group: billing, type: fetch}, "
		pause   = billing + "do: {pause: true}"
		noEase  = billing + "do: {pause: true, ease: false}"
		rate    = billing + "do: {rate_per_member: 3, max_records: 5}"
	)

	type files struct{ rules, ended string }
	for name, c := range map[string]struct {
		versions []files
		want     bool
	}{
		"an expired pause":             {[]files{{rules: pause + ago}}, true},
		"an expired rate limit":        {[]files{{rules: rate + ago}}, true},
		"a recorded pause":             {[]files{{ended: pause + ago}}, true},
		"a record from a clock ahead":  {[]files{{ended: pause + ", until: 2000-01-01T00:00:30Z"}}, true},
		"a pause deleted by hand":      {[]files{{rules: pause}, {}}, true},
		"a rate limit deleted by hand": {[]files{{rules: rate}, {}}, true},
		"a deleted record":             {[]files{{ended: pause + ago}, {}}, true},
		"a broken record":              {[]files{{rules: pause}, {ended: "]"}}, true},
		"an earlier --no-ease":         {[]files{{pause, noEase + ago}, {ended: noEase + ago}}, true},
		"resume --no-ease":             {[]files{{rules: pause}, {ended: noEase + ago}}, false},
		"--no-ease after --for":        {[]files{{rules: pause + earlier}, {pause + earlier, noEase + ago}}, false},
		"ease: false at the same time": {[]files{{pause + ago, noEase + ago}}, false},
		"a record without a time":      {[]files{{ended: pause}}, false},
		"a dry run":                    {[]files{{rules: pause + ", dry_run: true"}, {}}, false},
		"max_records":                  {[]files{{rules: billing + "do: {max_records: 5}"}, {}}, true},
		"an expired fit_lock":          {[]files{{rules: billing + "do: {fit_lock: true}" + ago}}, true},
		"a cap with ease: false":       {[]files{{rules: billing + "do: {max_records: 5, ease: false}"}, {}}, false},
		"another group":                {[]files{{ended: strings.Replace(pause, "billing", "mail", 1) + ago}}, false},
		"another pod": {
			[]files{{ended: strings.Replace(pause, "fetch", "fetch, proxy: other", 1) + ago}},
			false,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "rules.yaml")
			var r *rig
			for _, version := range c.versions {
				writeRule(t, path, version.rules)
				writeRule(t, path+EndedSuffix, version.ended)
				if r == nil {
					r = newRig(t, fmt.Sprintf("file: %q", path), Options{})
					r.rules.Watch(func(*Set) {})
				}
				time.Sleep(3 * pollInterval)
				synctest.Wait()
			}

			r.rules.Close()
			applies, stated := r.rules.SlowStart(request("a", 1)).FitLock, r.rules.SlowStartOf("billing") != nil
			if applies != c.want || stated != c.want {
				t.Errorf("%s: slow start applies: %v, and is in the status: %v; want %v", name, applies, stated, c.want)
			}
			if limits := r.rules.FetchLimits(nil, request("a", 1)); limits != nil {
				t.Errorf("%s: the limits are %+v, want none", name, limits)
			}

			time.Sleep(SlowStartDuration + time.Minute)
			if r.rules.SlowStart(request("a", 1)).FitLock {
				t.Errorf("%s: slow start applies after an hour, want it ended", name)
			}
		})
	}
}

func TestEditedCapStartsNoSlowStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "rules.yaml")
		writeRule(t, path, "match: {group: billing, type: fetch}, do: {max_records: 5}")
		r := newRig(t, fmt.Sprintf("file: %q", path), Options{})
		r.rules.Watch(func(*Set) {})
		writeRule(t, path, "match: {group: billing, type: fetch}, do: {max_records: 9}")
		time.Sleep(3 * pollInterval)
		r.rules.Close()

		limits := r.rules.FetchLimits(nil, request("a", 1))
		if slowStart := r.rules.SlowStartOf("billing"); len(limits) != 1 || limits[0].MaxRecords != 9 ||
			slowStart != nil {
			t.Errorf("the limits are %+v, and slow start is %+v; want only the new cap", limits, slowStart)
		}
	})
}

// writeRule writes a rule behind the rule of another group.
func writeRule(t *testing.T, path, rule string) {
	const earlier = "{name: earlier, match: {group: labels, type: fetch}, do: {pause: true}, until: 1999-12-31T23:30:00Z}"
	if rule != "" {
		rule = earlier + ", {name: x, " + rule + "}"
	}
	if err := os.WriteFile(path, []byte("rules: ["+rule+"]"), 0o600); err != nil {
		t.Fatal(err)
	}
}
