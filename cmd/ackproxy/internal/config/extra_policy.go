package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
)

const extraPolicy = "extra_policy"

// addExtraPolicy appends extra_policy to the policies, unless they have one of the same builtin. With it, the injection
// chart can add dead letters although the file belongs to the pod.
func (l *loader) addExtraPolicy() {
	c := l.config
	if c.ExtraPolicy == "" || c.ExtraPolicy == "none" {
		return
	}
	source := l.around(extraPolicy)
	read, mistakes := settings.Read[Policy]([]byte(c.ExtraPolicy))
	for _, m := range Mistakes(mistakes.Err()) {
		l.add(source, extraPolicy, strings.TrimPrefix(m.Key+": "+m.Problem, ": "), cmp.Or(m.Hint, "write {name: dlq, builtin: dlq}, or none"))
	}
	same := func(p Policy) bool { return p.Implementation() != "" && p.Implementation() == read.Implementation() }
	if mistakes.Err() != nil || slices.ContainsFunc(c.Policies, same) {
		return
	}
	// The variable takes the place of a file, so that a mistake keeps its path inside the policy.
	l.origins[policyPath(len(c.Policies), "")] = origin{file: cmp.Or(source.key, source.file), line: source.line, column: source.column}
	c.Policies = append(c.Policies, *read)
}
