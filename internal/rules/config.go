package rules

import (
	"fmt"

	"github.com/ackproxy/ackproxy/internal/settings"
)

const maxRules = 256 // each has its own metric series

// Config is the configuration of the policy.
type Config struct {
	File  string `yaml:"file" expand:"path" help:"YAML file with the key rules; it is read again when it changes"`
	Rules []Rule `yaml:"rules" default:"" help:"the rules, here or in the file; the first rule that matches a record decides, and all rules that match a fetch apply"`
}

// ParseConfig reads the configuration, but not its file. The result is usable only if there are no mistakes.
func ParseConfig(text []byte) (*Config, *settings.Mistakes) {
	c, m := settings.Read[Config](text)
	switch {
	case len(m.All) > 0:
	case c.File != "" && m.Written("rules"):
		m.Add("rules", "the policy has both file and rules", "keep one of them")
	case c.File == "" && !m.Written("rules"):
		m.Add("", "the policy has no rules", "write config: {file: rules.yaml}")
	}
	check(c.Rules, m)
	return c, m
}

// Parse reads the text of a file of rules. The rules are usable only if there are no mistakes.
func Parse(text []byte) ([]Rule, *settings.Mistakes) {
	file, m := settings.Read[struct {
		Rules []Rule `yaml:"rules" default:""`
	}](text)
	if len(m.All) == 0 && !m.Written("rules") { // a write that has failed looks like this
		m.Add("", "the file is empty", "for no rules, write rules: []")
	}
	check(file.Rules, m)
	return file.Rules, m
}

// check finds the mistakes that concern several rules, and adds the warnings.
func check(rules []Rule, m *settings.Mistakes) {
	if len(rules) > maxRules {
		m.Add("rules", fmt.Sprintf("there are %d rules", len(rules)), fmt.Sprintf("write %d or fewer; each key of match takes a list", maxRules))
		return
	}
	names := map[string]int{}
	for i := range rules {
		name := rules[i].Name
		if first, twice := names[name]; twice && name != "" {
			m.Add(keyOf(i)+".name", keyOf(first)+" has this name", "write another: the audit log names the rule of each change")
		}
		names[name] = i
	}
	if len(m.All) > 0 {
		return
	}
	for i := range rules {
		warn(&rules[i], rules[:i], m, keyOf(i))
	}
}

func keyOf(rule int) string { return fmt.Sprintf("rules[%d]", rule) }
