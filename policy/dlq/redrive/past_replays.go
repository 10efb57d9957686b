package redrive

import (
	"slices"
	"unique"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// pastReplays says where the history's records were replayed to, and by whom. The zero value knows no replay.
type pastReplays struct {
	index   *recordIndex
	targets map[string][]string                           // by source topic, sorted
	users   map[indexKey]unique.Handle[string]            // who has made the latest replay, if that is known
	groups  map[indexKey]unique.Handle[history.GroupList] // for whom it was made, unless for all
}

func newPastReplays() pastReplays {
	return pastReplays{
		index:   newRecordIndex(),
		targets: map[string][]string{},
		users:   map[indexKey]unique.Handle[string]{},
		groups:  map[indexKey]unique.Handle[history.GroupList]{},
	}
}

func (p pastReplays) addHistoryEntry(entry *history.Entry) {
	if entry.Kind != history.Replayed || p.index == nil {
		return
	}
	key, _ := p.index.add(entry)
	if entry.ForGroups == "" {
		delete(p.groups, key)
	} else {
		p.groups[key] = unique.Make(entry.ForGroups)
	}
	if entry.User == "" {
		delete(p.users, key)
	} else {
		p.users[key] = unique.Make(entry.User)
	}

	if at, found := slices.BinarySearch(p.targets[entry.Topic], entry.Target); !found {
		p.targets[entry.Topic] = slices.Insert(p.targets[entry.Topic], at, entry.Target)
	}
}

// find returns the replays of a record that were made for a group.
func (p pastReplays) find(source history.Entry, group string) (targets, users []string) {
	for _, source.Target = range p.targets[source.Topic] {
		key, _, found := p.index.lookupState(&source)
		if groups, isLimited := p.groups[key]; !found || (isLimited && !groups.Value().Covers(group)) {
			continue
		}

		targets = append(targets, source.Target)
		if user, isKnown := p.users[key]; isKnown && !slices.Contains(users, user.Value()) {
			users = append(users, user.Value())
		}
	}
	return targets, users
}
