package inject

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/policy/endpoints"
)

// checkSettings finds the errors in annotations that are visible without the pod's files and variables. The admission policy cannot do that, because it cannot parse YAML.
func (p *pod) checkSettings() error {
	text := p.said("config")
	c, found := settings.Read[config.Config]([]byte(text))
	problems := config.ProblemsIn("ackproxy.io/config", found.All)
	for i, one := range c.Policies {
		for _, m := range slices.Concat(config.CheckEntry(c.Policies, i, one.Implementation()), config.SplitConfigErrors(checkPolicy(&one))) {
			key := settings.Join(fmt.Sprintf("policies[%d]", i), m.Key)
			at := found.Places[key]
			problems = append(problems, config.Problem{File: "ackproxy.io/config", Line: at.Line, Column: at.Column, Key: key, Problem: m.Problem, Hint: m.Hint})
		}
	}
	open := sectionsWithVariables(text, found.Places)
	problems = slices.DeleteFunc(problems, func(m config.Problem) bool {
		return open[sectionOf(m.Key)] && m.Problem != "unknown key" && m.Key != settings.SyntaxKey
	})
	var all []error
	for _, m := range slices.Concat(problems, p.checkSingleSettings()) {
		all = append(all, errors.New(m.String()))
	}
	return errors.Join(all...)
}

func (p *pod) checkSingleSettings() (problems []config.Problem) {
	for _, key := range slices.Sorted(maps.Keys(p.annotations)) {
		name, isSetting := strings.CutPrefix(key, settingPrefix)
		if !isSetting || strings.Contains(p.said("config"), variableOf(name)) { // the file or a plugin may use any variable
			continue
		}
		for _, m := range config.SplitConfigErrors(checkSetting(name, text(p.annotations, key))) {
			problems = append(problems, config.Problem{File: key, Key: m.Key, Problem: m.Problem, Hint: m.Hint})
		}
	}
	return problems
}

// hasVariable reports whether the sidecar, Kubernetes or a later step of the deployment may replace a part of a text.
var hasVariable = regexp.MustCompile(`\$[{(A-Za-z_]`).MatchString

// comment matches the end of a line of YAML that cannot be within quotes.
var comment = regexp.MustCompile(`(^|\s)#[^'"]*$`)

func sectionOf(key string) string {
	section, _, _ := strings.Cut(key, ".")
	return section
}

// sectionsWithVariables returns the top-level keys and the policies whose values are not known yet. The settings of
// a section depend on each other.
func sectionsWithVariables(text string, places map[string]settings.Place) map[string]bool {
	byLine := map[int][]string{}
	for key, at := range places {
		byLine[at.Line] = append(byLine[at.Line], sectionOf(key))
	}
	open := map[string]bool{}
	var sections []string
	for i, line := range strings.Split(text, "\n") {
		if byLine[i+1] != nil {
			sections = byLine[i+1]
		}
		for _, section := range sections {
			open[section] = open[section] || hasVariable(comment.ReplaceAllString(line, ""))
		}
	}
	return open
}

// checkSetting checks a setting that becomes an environment variable.
func checkSetting(name, value string) error {
	paths := map[string]string{}
	for _, s := range config.Settings() {
		paths[s.Env] = s.Path
	}
	path := paths[variableOf(name)]
	switch {
	case path == "":
		nearest, _ := settings.Closest(name, slices.Sorted(maps.Values(paths)))
		return &policy.ConfigError{Problem: "unknown setting", Hint: "the nearest is " + nearest}
	case value == "" || hasVariable(value): // ackproxy ignores an empty variable
		return nil
	case path == "audit.extra_sink":
		return mistakesIn[audit.Sink]([]byte(value))
	case path == "extra_policy" && value != "none":
		one, found := settings.Read[config.Policy]([]byte(value))
		return errors.Join(found.Err(), checkPolicy(one))
	}
	return config.CheckValue(path, value)
}

// checkPolicy checks the settings of a built-in policy or stock plugin.
func checkPolicy(p *config.Policy) error {
	if (p.Builtin == "") == (p.Plugin.Stock+p.Plugin.Path == "") {
		return &policy.ConfigError{Key: "plugin", Problem: "the policy needs either builtin or plugin", Hint: "write one of them"}
	}
	var err error
	switch name := p.Implementation(); name {
	case "":
	case "audit":
		err = mistakesIn[audit.LogConfig](p.Config)
	case "dlq":
		_, err = dlq.ParseWithUpstream(p.Config, anyUpstream)
	case "endpoints":
		err = mistakesIn[endpoints.Config](p.Config)
	case config.Rules:
		err = mistakesIn[rules.Config](p.Config)
	default:
		return &policy.ConfigError{Key: "builtin", Problem: "there is no built-in policy " + name, Hint: "write audit, dlq, endpoints or rules"}
	}
	var all []error
	for _, m := range config.SplitConfigErrors(err) {
		all = append(all, settings.PrefixErrorKey("config", m))
	}
	return errors.Join(all...)
}

// anyUpstream stands for the brokers of a pod.
var anyUpstream = &kafkaclient.Upstream{Bootstrap: []string{"kafka:9092"}}

func mistakesIn[T any](text []byte) error {
	_, found := settings.ReadOptional[T](text)
	return found.Err()
}

// strayAnnotations warns of annotations that look like settings, and that the sidecar will not get.
func (p *pod) strayAnnotations(owner object) (warnings []string) {
	inTemplate := child(child(p.template, "metadata"), "annotations")
	for _, key := range slices.Sorted(maps.Keys(child(child(owner, "metadata"), "annotations"))) {
		if _, found := inTemplate[key]; !found && strings.Contains(key, "ackproxy.io/") {
			warnings = append(warnings, "the annotation "+key+" has no effect here. Move it to the pod template")
		}
	}
	for _, key := range slices.Sorted(maps.Keys(p.annotations)) {
		domain, name, _ := strings.Cut(key, "/")
		nearest, distance := settings.Closest(domain+"/", []string{"ackproxy.io/", settingPrefix})
		switch {
		case nearest != domain+"/" && distance <= 3:
			warnings = append(warnings, "the annotation "+key+" has no effect. Its name must begin with "+nearest)
		case key == settingPrefix+name && text(p.annotations, key) == "" && p.values.sets(name):
			warnings = append(warnings, "the empty annotation "+key+" removes that setting of the values")
		}
	}
	return warnings
}
