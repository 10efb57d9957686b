package journal

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gofrs/flock"
)

const ownerName = "owner"

// Owner says whose journal a directory is. Proxies that share a state directory must not write each other's events.
type Owner struct {
	Sinks []string `json:"sinks"` // sorted
	// Hint tells proxies with the same sinks apart. It may change between two runs of one proxy.
	Hint string `json:"hint,omitempty"`
	// StateDir reveals that the journal was moved or copied. The files of its sinks may then have moved, too.
	StateDir string `json:"state_dir"`
}

// readOwner returns the zero Owner for the directory of a release that stored none.
func readOwner(path string) (o Owner) {
	text, err := os.ReadFile(filepath.Join(path, ownerName))
	if err != nil || json.Unmarshal(text, &o) != nil {
		return Owner{}
	}
	return o
}

func (o Owner) hasSameSinksAndHint(other Owner) bool {
	return slices.Equal(o.Sinks, other.Sinks) && o.Hint == other.Hint
}

// mayBeSameProxy reports whether two owners can be one proxy that has gained or lost sinks, or has moved.
func (o Owner) mayBeSameProxy(other Owner) bool {
	return o.includesAllSinks(other) || other.includesAllSinks(o) || o.StateDir != other.StateDir
}

func (o Owner) includesAllSinks(other Owner) bool {
	return !slices.ContainsFunc(other.Sinks, func(sink string) bool { return !slices.Contains(o.Sinks, sink) })
}

// writeOwnerFile marks a directory as ours. Without room for the mark, it is anybody's, as in earlier releases.
func (d *Dir) writeOwnerFile(path string) {
	stored := readOwner(path)
	if stored.hasSameSinksAndHint(d.Owner) && stored.StateDir == d.Owner.StateDir {
		return
	}
	text, _ := json.Marshal(d.Owner) // it has only strings
	_ = os.WriteFile(filepath.Join(path, ownerName), append(text, '\n'), fileMode)
}

// lockBestMatchingDir takes the free directory that is most likely ours, and reports whether there was one. The caller
// holds d.mu.
func (d *Dir) lockBestMatchingDir(onlyUnfinished bool) (foundFreeDir bool) {
	// Looking at a directory locks it for a moment, so starts take turns. If that fails, they merely choose less well.
	startupLock := flock.New(filepath.Dir(d.base), flock.SetFlag(os.O_RDONLY))
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()

	_, _ = startupLock.TryLockContext(ctx, 5*time.Millisecond)
	defer startupLock.Close()

	var ownUnfinished, unmarked, ownFinished, related []string
	for i := range maxProcesses {
		path := d.candidatePath(i)
		owner := readOwner(path)
		hasWork := hasUnfinishedWork(path)
		switch {
		case !hasWork:
			if !onlyUnfinished && owner.Sinks != nil && owner.hasSameSinksAndHint(d.Owner) {
				ownFinished = append(ownFinished, path)
			}
		case owner.Sinks == nil:
			unmarked = append(unmarked, path)
		case owner.hasSameSinksAndHint(d.Owner):
			ownUnfinished = append(ownUnfinished, path)
		case owner.mayBeSameProxy(d.Owner):
			related = append(related, path)
		case isDirUnlocked(path):
			d.report(fmt.Errorf("%s has events for other sinks, and is left for a proxy with these: %s (start that proxy, or remove the directory)",
				path, strings.Join(owner.Sinks, ", ")))
		}
	}

	for _, path := range slices.Concat(ownUnfinished, unmarked, ownFinished, related) {
		if d.lockAndSwitchTo(path) == nil {
			return true
		}
	}
	return false
}

func isDirUnlocked(path string) bool {
	lock := flock.New(filepath.Join(path, "lock"))
	defer lock.Close()
	locked, _ := lock.TryLock()
	return locked
}
