// Package runbook extracts the commands for pods from docs/alerts.md.
package runbook

import (
	"regexp"
	"strings"
)

// Runbook is a section of the page.
type Runbook struct {
	Name     string
	OnHost   int      // blocks that run ackproxy or a tool of its machine
	PodForms int      // blocks for pods
	InPods   []string // their commands, without comments
}

var (
	block    = regexp.MustCompile("(?ms)(^In pods:\n\n)?^```sh\n(.*?)^```$")
	comment  = regexp.MustCompile(`(?m) +# .*$`)
	ownTools = regexp.MustCompile(`^kafka-[\w-]+\.sh `) // they run anywhere
)

// Parse returns the sections of the page, in their order.
func Parse(page string) (all []Runbook) {
	for _, section := range strings.Split(page, "\n## ")[1:] {
		var r Runbook
		r.Name, _, _ = strings.Cut(section, "\n")
		for _, found := range block.FindAllStringSubmatch(section, -1) {
			commands := strings.ReplaceAll(comment.ReplaceAllString(found[2], ""), "|\n ", "|")
			switch {
			case found[1] != "":
				r.PodForms++
				r.InPods = append(r.InPods, strings.Split(strings.TrimSpace(commands), "\n")...)
			case !ownTools.MatchString(commands):
				r.OnHost++
			}
		}
		all = append(all, r)
	}
	return all
}
