package redrive

import (
	"slices"
	"unique"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// pastReplays says where the history's records were replayed to, and by whom. The zero value knows no replay.
type pastReplays struct {
	index   *recordIndex
	targets map[string][]string                // by source topic, sorted
	users   map[indexKey]unique.Handle[string] // who has made the latest replay, if that is known
}

func newPastReplays() pastReplays {
	return pastReplays{
		index:   newRecordIndex(),
		targets: map[string][]string{},
		users:   map[indexKey]unique.Handle[string]{},
	}
}

func (p pastReplays) addHistoryEntry(entry *history.Entry) {
	if entry.Kind != history.Replayed || p.index == nil {
		return
	}
	key, _ := p.index.add(entry)
	if entry.User == "" {
		delete(p.users, key)
	} else {
		p.users[key] = unique.Make(entry.User)
	}

	if at, found := slices.BinarySearch(p.targets[entry.Topic], entry.Target); !found {
		p.targets[entry.Topic] = slices.Insert(p.targets[entry.Topic], at, entry.Target)
	}
}

func (p pastReplays) find(source history.Entry) (targets, users []string) {
	for _, source.Target = range p.targets[source.Topic] {
		key, _, found := p.index.lookupState(&source)
		if found {
			targets = append(targets, source.Target)
		}
		if user, isKnown := p.users[key]; isKnown && !slices.Contains(users, user.Value()) {
			users = append(users, user.Value())
		}
	}
	return targets, users
}
