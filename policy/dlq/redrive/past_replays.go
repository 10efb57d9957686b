package redrive

import (
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// pastReplays says where the history's records were replayed to, and by whom. The zero value knows no replay.
type pastReplays struct {
	index   *recordIndex        // its value is the number of the latest replay's occasion
	targets map[string][]string // by source topic, sorted

	occasions       []replayOccasion
	occasionNumbers map[replayOccasion]uint32
	skipsTimes      bool // each round would be an occasion
}

// replayOccasion has what many replays share, so that the index needs only a number for each.
type replayOccasion struct {
	user     string            // empty: not known
	groups   history.GroupList // for whom the replay was made; empty: for all
	atMs     int64
	isEdited bool
}

func newPastReplays() pastReplays {
	return pastReplays{
		index:           newRecordIndex(),
		targets:         map[string][]string{},
		occasionNumbers: map[replayOccasion]uint32{},
	}
}

func (p *pastReplays) addHistoryEntry(entry *history.Entry) {
	if entry.Kind != history.Replayed || p.index == nil {
		return
	}

	key, state, _ := p.index.lookupState(entry)
	occasion := replayOccasion{user: entry.User, groups: entry.ForGroups, isEdited: entry.EditChecksum != 0}
	if !p.skipsTimes {
		occasion.atMs = entry.Value
	}
	state.value = p.numberOccasion(occasion)
	p.index.states[key] = state

	if at, found := slices.BinarySearch(p.targets[entry.Topic], entry.Target); !found {
		p.targets[strings.Clone(entry.Topic)] = slices.Insert(p.targets[entry.Topic], at, strings.Clone(entry.Target))
	}
}

func (p *pastReplays) numberOccasion(occasion replayOccasion) uint32 {
	number, isKnown := p.occasionNumbers[occasion]
	if !isKnown {
		number = uint32(len(p.occasions))
		p.occasions = append(p.occasions, occasion)
		p.occasionNumbers[occasion] = number
	}
	return number
}

// find returns the replays of a record that were made for a group.
func (p *pastReplays) find(source history.Entry, group string) (targets, users []string) {
	for _, source.Target = range p.targets[source.Topic] {
		_, state, found := p.index.lookupState(&source)
		if !found || !p.occasions[state.value].groups.Covers(group) {
			continue
		}

		targets = append(targets, source.Target)
		if user := p.occasions[state.value].user; user != "" && !slices.Contains(users, user) {
			users = append(users, user)
		}
	}
	return targets, users
}

// findRound returns where and when a scheduler has sent a record for a group. The target is empty if none has.
func (p *pastReplays) findRound(source history.Entry, group string) (target string, sentAt time.Time) {
	for _, source.Target = range p.targets[source.Topic] {
		_, state, found := p.index.lookupState(&source)
		if !found {
			continue
		}
		if occasion := p.occasions[state.value]; occasion.user == SchedulerUser && occasion.groups.Covers(group) {
			return source.Target, timeFromHistory(occasion.atMs)
		}
	}
	return "", time.Time{}
}

// findEditors returns who has sent a corrected value of a record to one of the targets.
func (p *pastReplays) findEditors(source history.Entry, targets []string) (isEdited bool, users []string) {
	for _, source.Target = range targets {
		if _, state, found := p.index.lookupState(&source); found && p.occasions[state.value].isEdited {
			isEdited = true
			users = append(users, p.occasions[state.value].user)
		}
	}
	return isEdited, sortedSet(users)
}

// latestTime returns when a record was last replayed to one of the targets, or zero.
func (p *pastReplays) latestTime(source history.Entry, targets []string) time.Time {
	var latestMs int64
	for _, source.Target = range targets {
		if _, state, found := p.index.lookupState(&source); found {
			latestMs = max(latestMs, p.occasions[state.value].atMs)
		}
	}
	return timeFromHistory(latestMs)
}

// timeFromHistory returns zero for a time that JSON cannot hold. Anyone who can write to the history chooses it.
func timeFromHistory(ms int64) time.Time {
	const lastYear = 9999
	if at := time.UnixMilli(ms).UTC(); ms > 0 && at.Year() <= lastYear {
		return at
	}
	return time.Time{}
}

// replayGrowth tells a reader that goes on for long when to begin anew. Rounds add replays for ever, while their
// scheduler takes old ones out of the history.
type replayGrowth struct {
	first   int // replays after the history was first read
	isKnown bool
}

func (g *replayGrowth) hasDoubled(c *catalog) bool {
	const minReplays = 100_000
	replays := len(c.replays.index.states)
	if !g.isKnown {
		*g = replayGrowth{first: replays, isKnown: true}
	}
	return replays > 2*g.first+minReplays
}
