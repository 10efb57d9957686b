// Package runbook extracts the commands for Kubernetes from docs/alerts.md.
package runbook

import (
	"regexp"
	"strings"
)

// Runbook is the section of one alert.
type Runbook struct {
	Name           string
	HostOnly       int      // blocks that are only for a host
	KubernetesOnly int      // blocks that are only for Kubernetes
	Commands       []string // all commands that run in Kubernetes, without comments
}

const (
	onHost       = "On a host"
	inKubernetes = "In Kubernetes"
)

var (
	block      = regexp.MustCompile("(?ms)(?:^(" + onHost + "|" + inKubernetes + "):\n\n)?^```sh\n(.*?)^```$")
	comment    = regexp.MustCompile(`(?m) +# .*$`)
	kafkaTools = regexp.MustCompile(`^kafka-[\w-]+\.sh `) // they run anywhere
)

// Parse returns the shell setup for Kubernetes, and the runbooks that follow it.
func Parse(page string) (setup string, runbooks []Runbook) {
	_, page, _ = strings.Cut(page, "\n## Run the commands\n")
	sections := strings.Split(page, "\n## ")
	for _, match := range block.FindAllStringSubmatch(sections[0], -1) {
		if match[1] == inKubernetes {
			setup = match[2]
		}
	}
	for _, section := range sections[1:] {
		runbooks = append(runbooks, parseSection(section))
	}
	return setup, runbooks
}

func parseSection(section string) Runbook {
	var r Runbook
	r.Name, _, _ = strings.Cut(section, "\n")
	for _, match := range block.FindAllStringSubmatch(section, -1) {
		switch match[1] {
		case onHost:
			r.HostOnly++
			continue
		case inKubernetes:
			r.KubernetesOnly++
		}
		commands := strings.TrimSpace(comment.ReplaceAllString(match[2], ""))
		if !kafkaTools.MatchString(commands) {
			r.Commands = append(r.Commands, strings.Split(commands, "\n")...)
		}
	}

	return r
}
