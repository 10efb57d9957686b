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

// ParseConfig reads the configuration, but not its file. The result is usable only if there are no errors.
func ParseConfig(text []byte) (*Config, *settings.Mistakes) {
	c, problems := settings.Read[Config](text)
	switch {
	case len(problems.All) > 0:
	case c.File != "" && problems.Written("rules"):
		problems.Add("rules", "the policy has both file and rules", "keep one of them")
	case c.File == "" && !problems.Written("rules"):
		problems.Add("", "the policy has no rules", "write config: {file: rules.yaml}")
	}
	checkRuleSet(c.Rules, problems)
	return c, problems
}

// Parse reads the text of a rules file. The rules are usable only if there are no errors.
func Parse(text []byte) ([]Rule, *settings.Mistakes) {
	file, problems := settings.Read[struct {
		Rules []Rule `yaml:"rules" default:""`
	}](text)
	if len(problems.All) == 0 && !problems.Written("rules") { // a write that has failed looks like this
		problems.Add("", "the file is empty", "for no rules, write rules: []")
	}
	checkRuleSet(file.Rules, problems)
	return file.Rules, problems
}

// checkRuleSet finds the errors that concern several rules, and adds the warnings.
func checkRuleSet(rules []Rule, problems *settings.Mistakes) {
	if len(rules) > maxRules {
		problems.Add("rules", fmt.Sprintf("there are %d rules", len(rules)),
			fmt.Sprintf("write %d or fewer; each key of match takes a list", maxRules))
		return
	}

	names := map[string]int{}
	for i := range rules {
		name := rules[i].Name
		if first, twice := names[name]; twice && name != "" {
			problems.Add(ruleKeyPath(i)+".name", ruleKeyPath(first)+" has this name",
				"write another: the audit log names the rule of each change")
		}
		names[name] = i
	}

	if len(problems.All) > 0 {
		return
	}

	for i := range rules {
		warnOfRuleProblems(&rules[i], rules[:i], problems, ruleKeyPath(i))
	}
}

func ruleKeyPath(index int) string { return fmt.Sprintf("rules[%d]", index) }
