package ruleedit

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/internal/rules"
)

// PausePrefix begins the name of each rule of "ackproxy pause". Only the name tells them from the user's own.
const PausePrefix = "pause:"

// Pause is what "ackproxy pause" asks for.
type Pause struct {
	Group            string
	Pod              string // the pod whose members are removed from the group
	RemoveAllMembers bool
	Until            time.Time // zero: until it is resumed
	NoSlowStart      bool
	Note             string
}

var oddInName = regexp.MustCompile(`[^\w.-]`)

// Name returns the rule's name. Pauses that replace each other have the same name: all pauses of a group, or of one pod
// in it.
func (p *Pause) Name() string {
	const readable = 40
	parts := []string{p.Group}
	if p.Pod != "" {
		parts = append(parts, p.Pod)
	}

	name := PausePrefix + strings.Join(parts, ":")
	if len(name) <= rules.MaxNameBytes && !oddInName.MatchString(p.Group+p.Pod) {
		return name
	}

	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return fmt.Sprintf("%s%.*s+%x",
		PausePrefix, readable, oddInName.ReplaceAllString(strings.Join(parts, "."), "_"), sum[:6])
}

// CheckName refuses a name that a rule could not select by itself.
func CheckName(name string) error {
	switch {
	case name == "":
		return errors.New("the name is empty")
	case !utf8.ValidString(name):
		return errors.New("the name is not valid UTF-8")
	case strings.ContainsAny(name, "*?"):
		return errors.New("a rule would take the * or ? in this name for a wildcard, and could select others (for a pattern, use ackproxy rules add)")
	}
	return nil
}

// Entry returns the rule. CheckName must have accepted the names.
func (p *Pause) Entry() (*Entry, error) {
	match := fmt.Sprintf("group: %q, type: fetch", p.Group)
	do := "pause: true"
	rest := ""

	if p.Pod != "" {
		match += fmt.Sprintf(", proxy: %q", p.Pod)
	}
	if p.RemoveAllMembers {
		match += `, member: "*"`
	}
	if p.NoSlowStart {
		do += ", ease: false"
	}
	if !p.Until.IsZero() {
		rest += ", until: " + p.Until.UTC().Format(time.RFC3339)
	}
	if p.Note != "" {
		rest += fmt.Sprintf(", note: %q", p.Note)
	}

	return ParseEntry(fmt.Sprintf("{name: %q, match: {%s}, do: {%s}%s}", p.Name(), match, do, rest))
}

// PauseFromRule returns what a rule asks for, if "ackproxy pause" has added it.
func PauseFromRule(r *rules.Rule) (p Pause, added bool) {
	if !r.Do.Pause || len(r.Match.Group) != 1 || len(r.Match.Proxy) > 1 {
		return p, false
	}

	p = Pause{
		Group:            string(r.Match.Group[0]),
		RemoveAllMembers: r.Match.Member != nil,
		Until:            r.Until.UTC(),
		NoSlowStart:      r.Do.Ease != nil && !*r.Do.Ease,
		Note:             r.Note,
	}

	if len(r.Match.Proxy) == 1 {
		p.Pod = string(r.Match.Proxy[0])
	}
	return p, r.Name == p.Name()
}
