package dlq

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/files"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// The candidates that may be on their last delivery are saved beside the spool, whose lock also guards their file. The
// next process takes them over. No request waits for the file, and it has no payloads.

const (
	candidateFileName    = "last-deliveries.json"
	candidateFileVersion = 1
	// saveRetryInterval is for a file that could not be written, and for a spool that another process has locked.
	saveRetryInterval = time.Second
)

// candidateFile is the state of the file.
type candidateFile struct {
	saves *workQueue[struct{}]

	mu      sync.Mutex
	isOpen  bool   // the file of the previous process was read, and may be replaced
	content []byte // nil: there is no file
}

type savedCandidates struct {
	Version    int              `json:"version"`
	Deliveries []savedCandidate `json:"deliveries"`
}

type savedCandidate struct {
	Group         string        `json:"group"`
	Member        string        `json:"member"`
	ClientID      string        `json:"client_id,omitempty"`
	Principal     string        `json:"principal,omitempty"`
	Topic         string        `json:"topic,omitempty"`
	TopicID       string        `json:"topic_id"`
	Partition     int32         `json:"partition"`
	First         int64         `json:"first"`
	Last          int64         `json:"last"`
	Dense         bool          `json:"dense,omitempty"` // each offset has a record
	DeliveryCount int16         `json:"delivery_count"`
	AcquiredAt    time.Time     `json:"acquired_at"`
	Reason        letter.Reason `json:"reason"`
	Cause         string        `json:"cause,omitempty"`
	Message       string        `json:"message"`
	Held          bool          `json:"held,omitempty"`          // the delivery had not ended
	LimitUnknown  bool          `json:"limit_unknown,omitempty"` // it may not have been the last delivery
}

func (p *Policy) candidateFilePath() string {
	return filepath.Join(SpoolDir(p.deps.StateDir, p.name), candidateFileName)
}

// saveCandidatesSoon never waits for the disk.
func (p *Policy) saveCandidatesSoon() {
	p.candidates.mu.Lock()
	hasChanged := p.candidates.hasChanged
	p.candidates.hasChanged = false
	p.candidates.mu.Unlock()

	if hasChanged && p.outbox != nil {
		p.candidateFile.saves.tryAdd(struct{}{})
	}
}

// saveCandidatesUntilDone is the handler of candidateFile.saves.
func (p *Policy) saveCandidatesUntilDone([]struct{}) {
	startedAt := time.Now()
	for {
		err := p.saveCandidates()
		if err == nil {
			break
		}
		p.notices.Send(p.log.Warn(), warnInterval,
			"if ackproxy is killed now, records on their last delivery attempt get no dead letter: "+err.Error())
		if !p.tasks.Sleep(saveRetryInterval) {
			return
		}
	}
	p.tasks.Sleep(min(saveRetryInterval, time.Since(startedAt)))
}

// saveCandidates writes the file if its content has changed. Without candidates, it removes the file.
func (p *Policy) saveCandidates() error {
	file := &p.candidateFile
	file.mu.Lock()
	defer file.mu.Unlock()

	if !file.isOpen {
		return nil
	}
	content := p.encodeCandidates()
	if bytes.Equal(content, file.content) {
		return nil
	}

	var err error
	if content != nil {
		err = files.Replace(p.candidateFilePath(), content)
	}
	if content != nil && err == nil {
		file.content = content
		return nil
	}

	// An outdated file would give dead letters to records that were accepted since.
	if removeErr := os.Remove(p.candidateFilePath()); removeErr != nil && !errors.Is(removeErr, fs.ErrNotExist) {
		return errors.Join(err, removeErr)
	}
	file.content = nil
	return err
}

// encodeCandidates returns nil if no candidate would be lost with the process.
func (p *Policy) encodeCandidates() []byte {
	var saved []savedCandidate
	for _, r := range p.candidates.list(func(c *candidate) bool { return c.state != candidateSettled }) {
		first := &r.firstLetter
		if r.candidate.state < candidateWriting {
			group := p.groups.Peek(first.Group)
			if !group.MayBeLast(first.DeliveryCount) {
				continue
			}
			r.markIfLimitUnknown(&group)
		}

		// Such a record comes again, or the user wants no dead letter for it.
		willBeRedelivered := r.mayBeRedelivered && !first.LimitUnknown
		if willBeRedelivered || (first.Reason == letter.LockExpiredAtLimit && !p.config.Infer) {
			continue
		}

		saved = append(saved, savedCandidate{
			Group:         first.Group,
			Member:        first.Member,
			ClientID:      first.ClientID,
			Principal:     first.Principal,
			Topic:         first.Topic,
			TopicID:       first.TopicID.String(),
			Partition:     first.Partition,
			First:         first.Offset,
			Last:          r.lastOffset,
			Dense:         r.recordsExisted,
			DeliveryCount: first.DeliveryCount,
			AcquiredAt:    r.acquiredAt.UTC(),
			Reason:        first.Reason,
			Cause:         first.Cause,
			Message:       first.Message,
			Held:          isHeld(r.candidate),
			LimitUnknown:  first.LimitUnknown,
		})
	}
	if len(saved) == 0 {
		return nil
	}

	slices.SortFunc(saved, func(a, b savedCandidate) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.TopicID, b.TopicID),
			cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.First, b.First))
	})
	content, _ := json.Marshal(savedCandidates{Version: candidateFileVersion, Deliveries: saved}) // cannot fail
	return content
}

// recoverCandidates takes over the candidates of the previous process, once this process has locked the spool.
func (p *Policy) recoverCandidates() {
	for p.outbox.Spool() == nil {
		if !p.tasks.Sleep(saveRetryInterval) {
			return
		}
	}

	file := &p.candidateFile
	file.mu.Lock()
	defer file.mu.Unlock()

	path := p.candidateFilePath()
	content, err := os.ReadFile(path)
	if err == nil {
		err = p.addSavedCandidates(content)
	}
	if err == nil {
		file.content = content
	} else if !errors.Is(err, fs.ErrNotExist) {
		err = errors.Join(err, os.Rename(path, path+".damaged"))
		p.log.Error().Msgf("the last delivery attempts of the previous process get no dead letter, because %s "+
			"cannot be read: %v (ackproxy report --records lost lists them)", path, err)
	}

	file.isOpen = true
	file.saves.tryAdd(struct{}{})
}

func (p *Policy) addSavedCandidates(content []byte) error {
	var saved savedCandidates
	if err := json.Unmarshal(content, &saved); err != nil {
		return err
	}
	if saved.Version != candidateFileVersion {
		return fmt.Errorf("its format has the version %d, and not %d", saved.Version, candidateFileVersion)
	}

	var errs []error
	for i := range saved.Deliveries {
		errs = append(errs, p.addSavedCandidate(&saved.Deliveries[i]))
	}
	return cmp.Or(errs...)
}

func (p *Policy) addSavedCandidate(saved *savedCandidate) error {
	topicID, err := base64.RawURLEncoding.DecodeString(saved.TopicID)
	if err != nil || len(topicID) != len(codec.UUID{}) {
		return fmt.Errorf("%q is not a topic id", saved.TopicID)
	}
	if saved.First < 0 || saved.Last < saved.First {
		return fmt.Errorf("%d to %d is no range of offsets", saved.First, saved.Last)
	}

	recovered := archivedRange{
		lastOffset:     saved.Last,
		acquiredAt:     saved.AcquiredAt,
		recordsExisted: saved.Dense,
		mayBeWritten:   true,
		firstLetter: letter.Letter{
			Group:         saved.Group,
			Member:        saved.Member,
			ClientID:      saved.ClientID,
			Principal:     saved.Principal,
			Topic:         saved.Topic,
			TopicID:       codec.UUID(topicID),
			Partition:     saved.Partition,
			Offset:        saved.First,
			DeliveryCount: saved.DeliveryCount,
			Reason:        saved.Reason,
			Cause:         saved.Cause,
			Message:       saved.Message,
			Time:          p.deps.Now(),
		},
	}

	p.groups.LearnDeliveryCount(saved.Group, saved.DeliveryCount)
	group := p.groups.Current(saved.Group)
	proxyStartedAt := p.deps.Wiring.ProxyStartedAt
	switch {
	case saved.Held && !proxyStartedAt.IsZero() && saved.AcquiredAt.After(proxyStartedAt):
		// Only the plugin has ended. The member still holds the records, and the proxy reports their end.
		p.addCandidate(&candidate{archivedRange: recovered, dueAt: p.deps.Now().Add(group.Lock + heldGrace)})
	case saved.LimitUnknown:
		p.addFailedDelivery(&group, recovered)
	default:
		p.queueArchivedRange(recovered)
	}
	return nil
}

// closeCandidates saves the candidates for the next start, or else counts those that need a dead letter as lost. All
// tasks must have ended.
func (p *Policy) closeCandidates() {
	if p.saveCandidates() == nil && p.candidateFile.isOpen && !p.deps.Ephemeral {
		return
	}
	for _, owed := range p.candidates.list(func(c *candidate) bool { return c.state >= candidateWriting }) {
		if !owed.mayBeRedelivered {
			p.countLostRecords(owed.lostRange(owed.firstLetter.Offset, owed.lastOffset))
		}
	}
}
