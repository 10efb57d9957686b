package findings

import (
	"fmt"
	"maps"
	"slices"
)

// This file names the pauses that are no finding, so that no answer says that nothing stands out.

// notablePause returns a pause of a topic that no finding explains: one that goes on, or else the longest. It may be nil.
func (v *view) notablePause(t *topic) (longest *pause) {
	for _, p := range v.pauses[t] {
		if p.before == nil || !p.isRare() || p.skips || v.hasCause(t, p.span) {
			continue
		}
		if p.after == nil {
			return &p
		}
		if longest == nil || p.length() > longest.length() {
			longest = &p
		}
	}
	return longest
}

func (v *view) pauseText(p *pause) string {
	partition := fmt.Sprintf("partition %d of %s", p.partition.index, name(p.partition.topic.title()))
	if p.after == nil {
		return fmt.Sprintf("The log has no delivery from %s in its last %s.", partition, duration(p.length()))
	}
	evidence, _ := p.describe()
	if p.backlog {
		evidence += " A backlog followed."
	}
	return fmt.Sprintf("The log has no delivery for %s from %s, until %s before its end. %s", duration(p.length()), partition, duration(v.now-p.to), evidence)
}

// pauseNotes returns one note for all pauses with the same reason, because a pause of the producers shows in each group.
func (v *view) pauseNotes() (notes []string) {
	byReason := map[pauseReason][]*pause{}
	for _, t := range v.topics() {
		if p := v.notablePause(t); p != nil {
			byReason[p.reason] = append(byReason[p.reason], p)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		pauses := byReason[reason]
		note := fmt.Sprintf("In group %s: %s", name(pauses[0].partition.topic.group.name), v.pauseText(pauses[0]))
		alike := map[string]bool{}
		for _, p := range pauses[1:] {
			alike[p.partition.topic.group.name] = true
		}
		if len(alike) > 0 {
			note += fmt.Sprintf(" Other such pauses were in %s.", few(names(alike)))
		}
		notes = append(notes, note)
	}
	return notes
}
