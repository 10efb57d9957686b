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

// checkSettings finds the errors in annotations that are visible without the pod's files and variables. The admission
// policy cannot do that, because it cannot parse YAML.
func (p *pod) checkSettings() error {
	text := p.ackproxyAnnotation("config")
	c, found := settings.Read[config.Config]([]byte(text))
	problems := config.ProblemsIn("ackproxy.io/config", found.All)
	for i, one := range c.Policies {
		for _, m := range slices.Concat(config.CheckEntry(c.Policies, i, one.Implementation()),
			config.SplitConfigErrors(checkPolicy(&one))) {
			key := settings.Join(fmt.Sprintf("policies[%d]", i), m.Key)
			at := found.Places[key]
			problems = append(problems, config.Problem{
				File:    "ackproxy.io/config",
				Line:    at.Line,
				Column:  at.Column,
				Key:     key,
				Problem: m.Problem,
				Hint:    m.Hint,
			})
		}
	}

	unresolved := sectionsWithVariables(text, found.Places)
	problems = slices.DeleteFunc(problems, func(m config.Problem) bool {
		return unresolved[topLevelSection(m.Key)] && m.Problem != "unknown key" && m.Key != settings.SyntaxKey
	})
	var all []error

	for _, m := range slices.Concat(problems, p.checkSettingAnnotations()) {
		all = append(all, errors.New(m.String()))
	}
	return errors.Join(all...)
}

func (p *pod) checkSettingAnnotations() (problems []config.Problem) {
	for _, key := range slices.Sorted(maps.Keys(p.annotations)) {
		name, isSetting := strings.CutPrefix(key, settingPrefix)
		// the file or a plugin may use any variable
		if !isSetting || strings.Contains(p.ackproxyAnnotation("config"), envNameForSetting(name)) {
			continue
		}
		for _, m := range config.SplitConfigErrors(checkSetting(name, stringField(p.annotations, key))) {
			problems = append(problems, config.Problem{File: key, Key: m.Key, Problem: m.Problem, Hint: m.Hint})
		}
	}
	return problems
}

// hasVariable reports whether the sidecar, Kubernetes or a later step of the deployment may replace a part of a text.
var hasVariable = regexp.MustCompile(`\$[{(A-Za-z_]`).MatchString

// yamlComment matches the end of a line of YAML that cannot be within quotes.
var yamlComment = regexp.MustCompile(`(^|\s)#[^'"]*$`)

func topLevelSection(key string) string {
	section, _, _ := strings.Cut(key, ".")
	return section
}

// sectionsWithVariables returns the top-level keys and the policies whose values are not known yet. The settings of
// a section depend on each other.
func sectionsWithVariables(text string, places map[string]settings.Place) map[string]bool {
	byLine := map[int][]string{}
	for key, at := range places {
		byLine[at.Line] = append(byLine[at.Line], topLevelSection(key))
	}

	unresolved := map[string]bool{}
	var sections []string
	for i, line := range strings.Split(text, "\n") {
		if byLine[i+1] != nil {
			sections = byLine[i+1]
		}
		for _, section := range sections {
			unresolved[section] = unresolved[section] || hasVariable(yamlComment.ReplaceAllString(line, ""))
		}
	}

	return unresolved
}

// checkSetting checks a setting that becomes an environment variable.
func checkSetting(name, value string) error {
	paths := map[string]string{}
	for _, s := range config.Settings() {
		paths[s.Env] = s.Path
	}

	path := paths[envNameForSetting(name)]
	switch {
	case path == "":
		nearest, _ := settings.Closest(name, slices.Sorted(maps.Values(paths)))
		return &policy.ConfigError{Problem: "unknown setting", Hint: "the nearest is " + nearest}
	case value == "" || hasVariable(value): // ackproxy ignores an empty variable
		return nil
	case path == "audit.extra_sink":
		return validateYAML[audit.Sink]([]byte(value))
	case path == "extra_policy" && value != "none":
		one, found := settings.Read[config.Policy]([]byte(value))
		return errors.Join(found.Err(), checkPolicy(one))
	}

	return config.CheckValue(path, value)
}

// checkPolicy checks the settings of a built-in policy or stock plugin.
func checkPolicy(p *config.Policy) error {
	if (p.Builtin == "") == (p.Plugin.Stock+p.Plugin.Path == "") {
		return &policy.ConfigError{
			Key:     "plugin",
			Problem: "the policy needs either builtin or plugin",
			Hint:    "write one of them",
		}
	}

	var err error
	switch name := p.Implementation(); name {
	case "":
	case "audit":
		err = validateYAML[audit.LogConfig](p.Config)
	case "dlq":
		err = checkDLQSettings(p.Config)
	case "endpoints":
		err = validateYAML[endpoints.Config](p.Config)
	case config.Rules:
		err = validateYAML[rules.Config](p.Config)
	default:
		return &policy.ConfigError{
			Key:     "builtin",
			Problem: "there is no built-in policy " + name,
			Hint:    "write audit, dlq, endpoints or rules",
		}
	}

	var all []error
	for _, m := range config.SplitConfigErrors(err) {
		all = append(all, settings.PrefixErrorKey("config", m))
	}
	return errors.Join(all...)
}

// checkDLQSettings checks the settings of a dlq policy for a pod whose brokers are not known. They may be the policy's
// own cluster, which retry demands.
func checkDLQSettings(text []byte) error {
	upstream := &kafkaclient.Upstream{Bootstrap: []string{"kafka:9092"}}
	written, _ := settings.ReadOptional[dlq.Config](text) // parsing reports the errors
	if addresses, _, _ := (*kafkaclient.Cluster)(&written.Cluster).Seeds(); len(addresses) > 0 {
		upstream.Bootstrap = addresses
	}

	_, err := dlq.ParseWithUpstream(text, upstream)
	return err
}

func validateYAML[T any](text []byte) error {
	_, found := settings.ReadOptional[T](text)
	return found.Err()
}

// ineffectiveAnnotationWarnings warns of annotations that look like settings, and that the sidecar will not get.
func (p *pod) ineffectiveAnnotationWarnings(owner object) (warnings []string) {
	inTemplate := childObject(childObject(p.template, "metadata"), "annotations")
	for _, key := range slices.Sorted(maps.Keys(childObject(childObject(owner, "metadata"), "annotations"))) {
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
		case key == settingPrefix+name && stringField(p.annotations, key) == "" && p.values.hasSetting(name):
			warnings = append(warnings, "the empty annotation "+key+" removes that setting of the values")
		}
	}

	return warnings
}
