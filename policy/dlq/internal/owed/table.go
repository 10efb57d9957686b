package owed

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// DefaultSize is the number of runs at which a table is nearly full.
const DefaultSize = 40_000

// Table has at most one entry for each record. It is safe for concurrent use, and no method waits for more than its
// lock.
type Table struct {
	size     int
	runCount atomic.Int64 // writers hold mu

	mu      sync.Mutex
	groups  map[string]*groupEntries
	records recordCounts
	// changes has the changes to saved entries since the last save, in order. nil: the next save writes the whole table.
	changes []change
	isDirty bool // a saved entry has changed since the last save
}

// recordCounts has the number of records in each state.
type recordCounts [stateCount]int64

type groupEntries struct {
	partitions map[Partition]*partitionEntries
	runCount   int
	records    recordCounts
}

type partitionEntries struct {
	runs    ranges.Map[*Entry]
	records recordCounts
}

// change says what the file has to know about some offsets. Without an entry, it has to forget them.
type change struct {
	partition Partition
	run       Run
}

// NewTable returns a table that is nearly full at size runs. It takes two and a half times as many, for the deliveries
// that are under way when a group is paused.
func NewTable(size int) *Table {
	return &Table{size: size, groups: map[string]*groupEntries{}}
}

func (t *Table) maxRuns() int { return t.size * 5 / 2 }

// RoomForDenied returns how many more records can be Denied. They take at most a tenth of the table.
func (t *Table) RoomForDenied() int64 { return int64(t.size/10) - t.Count(Denied) }

// Len returns the number of runs.
func (t *Table) Len() int { return int(t.runCount.Load()) }

// Apply applies an event to a range of offsets. It returns the reported records for which the table has no room.
func (t *Table) Apply(partition Partition, first, last int64, event Event) (refused []Run) {
	reported, isReport := event.(Reported)
	if !isReport && t.Len() == 0 && copiesIn(event) == nil {
		return nil
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	defer copiesIn(event).freeIfUnused()

	if last > ranges.Max { // no log has this offset
		return nil
	}

	entries := t.findPartition(partition)
	if entries == nil {
		entries = new(partitionEntries)
	}
	for old := range entries.runs.Within(first, last) {
		entry := next(old.Value, event)
		switch {
		case entry == old.Value:
		case old.Value == nil && t.Len() >= t.maxRunsFor(entry):
			refused = append(refused, Run{First: old.First, Last: old.Last, Value: reported.Entry})
		default:
			t.replace(partition, entries, old, entry)
		}
	}
	return refused
}

// maxRunsFor keeps the room of a nearly full table for the records that can be lost.
func (t *Table) maxRunsFor(entry *Entry) int {
	if entry.State < Due && !entry.IsSaved() {
		return t.size
	}
	return t.maxRuns()
}

func (t *Table) findPartition(partition Partition) *partitionEntries {
	if group := t.groups[partition.Group]; group != nil {
		return group.partitions[partition]
	}
	return nil
}

// replace gives a run another entry, or none. It is the only function that changes the table.
func (t *Table) replace(partition Partition, entries *partitionEntries, old Run, entry *Entry) {
	group := t.groups[partition.Group]
	if group == nil {
		group = &groupEntries{partitions: map[Partition]*partitionEntries{}}
		t.groups[partition.Group] = group
	}
	group.partitions[partition] = entries

	grown := entries.runs.Set(old.First, old.Last, entry)
	group.runCount += grown
	t.runCount.Add(int64(grown))

	count := func(counted *Entry, records int64) {
		if counted != nil {
			t.records[counted.State] += records
			group.records[counted.State] += records
			entries.records[counted.State] += records
			counted.copies().addUsers(records)
		}
	}
	count(entry, old.Size())
	count(old.Value, -old.Size())

	if entries.runs.Len() == 0 {
		delete(group.partitions, partition)
	}
	if group.runCount == 0 {
		delete(t.groups, partition.Group)
	}
	t.noteChange(partition, old, entry)
}

func (t *Table) noteChange(partition Partition, old Run, entry *Entry) {
	if !entry.IsSaved() {
		entry = nil
	}
	if entry == nil && !old.Value.IsSaved() {
		return
	}

	t.isDirty = true
	if t.changes == nil || len(t.changes) >= t.maxRuns() { // the disk may hang
		t.changes = nil
		return
	}
	t.changes = append(t.changes, change{partition: partition, run: Run{First: old.First, Last: old.Last, Value: entry}})
}

// HasUnsavedChanges reports whether a File is out of date.
func (t *Table) HasUnsavedChanges() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.isDirty
}

// Findings is what a review leaves to its caller.
type Findings struct {
	Lost            []Run // they have left the table, and must be counted
	WithoutCopies   []Run // they wait for longer than the proxy keeps their records
	AwaitsLimitRead bool
}

// Review applies an event to all records of its group.
func (t *Table) Review(event *Reviewed) (found Findings) {
	t.mu.Lock()
	defer t.mu.Unlock()

	group := t.groups[event.Group.Name]
	if group == nil {
		return found
	}

	type transition struct {
		old   Run
		entry *Entry
	}
	for partition, entries := range group.partitions {
		if entries.records.sum(Held, Settled, Failed, Lost) == 0 {
			continue
		}

		var transitions []transition
		for old := range entries.runs.All() {
			entry := next(old.Value, event)
			found.add(old, entry, event)
			if entry != old.Value {
				transitions = append(transitions, transition{old: old, entry: entry})
			}
		}
		for _, changed := range transitions {
			t.replace(partition, entries, changed.old, changed.entry)
		}
	}
	return found
}

func (f *Findings) add(old Run, entry *Entry, event *Reviewed) {
	if entry == nil && old.Value.State == Lost {
		f.Lost = append(f.Lost, old)
	}
	if entry == nil || entry.State != Failed {
		return
	}

	f.AwaitsLimitRead = f.AwaitsLimitRead || event.awaitsLimitRead(entry)
	if entry.Records != nil && !entry.HasCopies() && event.Group.AwaitsHigherCount(entry.Letter.DeliveryCount) {
		f.WithoutCopies = append(f.WithoutCopies, Run{First: old.First, Last: old.Last, Value: entry})
	}
}

func (c *recordCounts) sum(states ...State) (records int64) {
	for _, state := range states {
		records += c[state]
	}
	return records
}

// Count returns how many records are in one of some states.
func (t *Table) Count(states ...State) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.records.sum(states...)
}

// Owes reports whether a group has dead letters that are due, or have no place.
func (t *Table) Owes(groupName string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	group := t.groups[groupName]
	return group != nil && group.records.sum(Due, Unplaced) != 0
}

// Groups returns the groups that have entries.
func (t *Table) Groups() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.groups))
}

// CrowdingGroups returns the groups that fill a nearly full table: those with a tenth of it, or with at least the
// average.
func (t *Table) CrowdingGroups() (names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.Len() < t.size {
		return nil
	}
	for name, group := range t.groups {
		if group.runCount >= min(t.size/10, t.Len()/len(t.groups)) {
			names = append(names, name)
		}
	}
	return names
}

// Partitions returns the partitions that have records in a state.
func (t *Table) Partitions(state State) (found []Partition) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, group := range t.groups {
		for partition, entries := range group.partitions {
			if entries.records[state] != 0 {
				found = append(found, partition)
			}
		}
	}
	return found
}

// Runs returns the first runs of a partition that are in a state, at most maxRuns. They stay in the table.
func (t *Table) Runs(partition Partition, state State, maxRuns int) (found []Run) {
	t.mu.Lock()
	defer t.mu.Unlock()

	entries := t.findPartition(partition)
	if entries == nil {
		return nil
	}

	remaining := entries.records[state]
	for run := range entries.runs.All() {
		if remaining == 0 || len(found) == maxRuns {
			break
		}
		if run.Value.State == state {
			found = append(found, run)
			remaining -= run.Size()
		}
	}
	return found
}

// takeChanges returns the changes since the last save. If there are more than maxChanges, or if they are not known, it
// returns all saved entries instead.
func (t *Table) takeChanges(maxChanges int) (changes []change, isWholeTable bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	changes = t.changes
	t.changes = []change{}
	t.isDirty = false
	if changes != nil && len(changes) <= maxChanges {
		return changes, false
	}

	changes = nil
	for _, group := range t.groups {
		for partition, entries := range group.partitions {
			for run := range entries.runs.All() {
				if run.Value.IsSaved() {
					changes = append(changes, change{partition: partition, run: run})
				}
			}
		}
	}
	return changes, true
}
