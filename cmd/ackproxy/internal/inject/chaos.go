package inject

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// chaosList returns a list of the value chaos.
func (v *Values) chaosList(key string) []any {
	list, _ := childObject(v.merged, "chaos")[key].([]any)
	return list
}

// allowChaosInListedNamespace lets a new sidecar inject faults, if the values name its namespace.
func (p *pod) allowChaosInListedNamespace() (warnings []string) {
	namespaces := p.values.chaosList("namespaces")
	if len(namespaces) > 0 && p.options.namespace == "" {
		return []string{"the sidecar allows no faults, because the manifest names no namespace. For chaos.namespaces, set metadata.namespace"}
	}

	if slices.Contains(namespaces, any(p.options.namespace)) {
		args := append(p.sidecar["args"].([]any), "--allow-chaos")
		for _, protected := range p.values.chaosList("protect") {
			args = append(args, fmt.Sprint("--chaos-protect=", protected))
		}
		p.sidecar["args"] = args
	}
	return nil
}

// leftoverChaosWarnings warns of a sidecar that earlier values have let inject faults. The manifest may have moved to
// another namespace.
func (p *pod) leftoverChaosWarnings() (warnings []string) {
	args, _ := p.sidecar["args"].([]any)
	if p.alreadyInjected && p.options.Values == nil && slices.Contains(args, any("--allow-chaos")) {
		return []string{"the sidecar still allows faults. With --values, chaos.namespaces decides that again"}
	}
	return nil
}

func (v *valuesValidator) checkChaos() {
	check := func(key string, form *regexp.Regexp, hint string) {
		for i, item := range v.chaosList(key) {
			if value, _ := item.(string); !form.MatchString(value) {
				v.addProblem(fmt.Sprintf("chaos.%s[%d]", key, i), toJSON(item)+" is not valid", hint)
			}
		}
	}
	check("namespaces", regexp.MustCompile(`^[a-z0-9-]+$`), "write the whole name of a namespace, in quotes")
	// The flag is read as CSV, and Kubernetes would replace $(NAME) with a variable that an annotation can set.
	check("protect", regexp.MustCompile(`^(group|topic|principal):[^,"$\r\n]+$`),
		`write group:NAME, topic:NAME or principal:NAME, with ? for a comma, " or $`)

	for i, item := range v.chaosList("protect") { // the sidecar would not start
		kind, name, _ := strings.Cut(fmt.Sprint(item), ":")
		if problem := pattern.DescribeRegexp(kind, pattern.Pattern(strings.TrimSpace(name))); problem != "" {
			v.addProblem(fmt.Sprintf("chaos.protect[%d]", i), problem, pattern.RegexpHint)
		}
	}
}
