package config

import (
	"cmp"
	"encoding/json"
	"maps"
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

	source := l.nearestOrigin(extraPolicy)
	read, mistakes := settings.Read[Policy]([]byte(c.ExtraPolicy))
	for _, m := range SplitConfigErrors(mistakes.Err()) {
		l.addProblem(source, extraPolicy, strings.TrimPrefix(m.Key+": "+m.Problem, ": "),
			cmp.Or(m.Hint, "write {name: dlq, builtin: dlq}, or none"))
	}

	same := func(p Policy) bool { return p.Implementation() != "" && p.Implementation() == read.Implementation() }
	if mistakes.Err() != nil {
		return
	}

	if slices.ContainsFunc(c.Policies, same) {
		for i, p := range c.Policies {
			if same(p) {
				c.Policies[i].Config = inheritPayloadSetting(p.Config, read.Config)
			}
		}
		return
	}

	// The variable takes the place of a file, so that an error keeps its path inside the policy.
	l.origins[policySettingPath(len(c.Policies), "")] = origin{
		file:   cmp.Or(source.key, source.file),
		line:   source.line,
		column: source.column,
	}
	c.Policies = append(c.Policies, *read)
}

// inheritPayloadSetting gives a policy the setting payload of the one that it replaces, unless it has its own.
// Otherwise a pod that only chooses its topic would store the personal data that the chart leaves out.
func inheritPayloadSetting(own, replaced json.RawMessage) json.RawMessage {
	var ours, theirs map[string]json.RawMessage
	if json.Unmarshal(replaced, &theirs) != nil || theirs["payload"] == nil {
		return own
	}
	if len(own) > 0 && json.Unmarshal(own, &ours) != nil {
		return own // the policy names the error
	}
	merged := map[string]json.RawMessage{"payload": theirs["payload"]}
	maps.Copy(merged, ours)
	text, _ := json.Marshal(merged) // all parts were just read
	return text
}
