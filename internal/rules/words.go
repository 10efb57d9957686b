package rules

import "github.com/ackproxy/ackproxy/internal/release"

// Word is a key or a value that an earlier release would refuse, and with it the whole file.
type Word struct {
	Text  string
	Since release.Release
}

// Words returns what a rule needs of a release, the newest first. written reports whether the rule has a key.
func (r *Rule) Words(written func(key string) bool) (words []Word) {
	if written("do.ease") && !r.Do.Pause {
		words = append(words, Word{"ease without pause", release.SlowStart})
	}
	for _, key := range []struct{ path, name string }{{"note", "note"}, {"do.ease", "ease"}, {"do.fit_lock", "fit_lock"}} {
		if written(key.path) {
			words = append(words, Word{key.name, release.Pacing})
		}
	}
	if r.LimitsFetches() {
		words = append(words, Word{"type: fetch", release.FetchRules})
	}
	for _, key := range []struct{ path, name string }{{"match.proxy", "proxy"}, {"until", "until"}} {
		if written(key.path) {
			words = append(words, Word{key.name, release.FetchRules})
		}
	}
	return words
}
