package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// Members reject one record of a hundred, from its second delivery on. A rule turns the first such Reject into a Release in
// one partition, and a plugin in the others. Each change of the rules moves the rule to the next partition.
const (
	pluginName = "retry"
	rulesName  = "rules"

	rulesTakeEffect = 5 * time.Second // the manual's three seconds, and a margin for busy processors
)

func ruleName(version int) string { return fmt.Sprint("version-", version) }

// preparePolicies builds the plugin, and writes the first rules.
func (r *rig) preparePolicies(ctx context.Context) error {
	if r.from != "" {
		return nil // an older program may not know rules
	}
	path := r.path("plugin")
	if err := kafka.Run(ctx, "go", "build", "-buildvcs=false", "-o", path, "github.com/ackproxy/ackproxy/e2e/soak/plugin"); err != nil {
		return err
	}
	program, err := os.ReadFile(path)
	r.policies = []settings{
		{"name": rulesName, "builtin": "rules", "config": settings{"file": r.path("rules.yaml")}},
		{"name": pluginName, "plugin": settings{"path": path, "sha256": fmt.Sprintf("%x", sha256.Sum256(program))}},
	}
	return errors.Join(err, os.Chmod(path, 0o755), r.writeRules())
}

// writeRules writes the next version of the rule for Rejects.
func (r *rig) writeRules() error {
	r.rulesWritten = append(r.rulesWritten, time.Now())
	return r.storeRules()
}

// storeRules replaces the file with the present version of that rule, and the rules for fetches.
func (r *rig) storeRules() error {
	version := len(r.rulesWritten) - 1
	text := fmt.Appendf(nil, "rules:\n- {name: %s, match: {topic: %s, partitions: [%d], type: reject, delivery_count: 2}, do: {change: release}}\n%s",
		ruleName(version), topic, version%brokers, r.fetchRules())
	return errors.Join(os.WriteFile(r.path("rules.new"), text, 0o644), os.Rename(r.path("rules.new"), r.path("rules.yaml")))
}

// changeRules sends enough records before and after the change that each member rejects one in each partition.
func (r *rig) changeRules(ctx context.Context, _ int) (undo, error) {
	if r.members == 0 {
		return nil, errOnlyBrokers
	}
	send := func() error {
		for n := range 100 * brokers {
			r.producer.send(n)
		}
		return r.awaitMembers(ctx)
	}
	return nil, errors.Join(send(), r.writeRules(), kafka.Sleep(ctx, rulesTakeEffect), send())
}

// change is an acknowledgement that a policy has changed, and the broker has accepted.
type change struct {
	policy string
	rules  []string
	at     time.Time
}

// inForce reports whether a version of the rules may have acted at a time.
func (r *rig) inForce(version int, at time.Time) bool {
	next := version + 1
	return next == len(r.rulesWritten) || at.Before(r.rulesWritten[next].Add(rulesTakeEffect))
}

// countChanges counts a member's changed records by author: the plugin, then each version of the rules. A change is wrong if
// no policy in force explains it, or if the member's ledger does not show that the record came again.
func (r *rig) countChanges(m *member, e *evidence) (counts []int, wrong int) {
	counts = make([]int, 1+len(r.rulesWritten))
	finished := finishedBy(m.acks())
	for key, c := range e.changes {
		if key.group != m.Group {
			continue
		}
		author := -1
		if c.policy == pluginName {
			author = 0
		}
		for version := range r.rulesWritten {
			if slices.Contains(c.rules, ruleName(version)) && int(key.Partition) == version%brokers && r.inForce(version, c.at) {
				author = 1 + version
			}
		}
		if author < 0 || len(finished[key.Record]) < 2 {
			wrong++
			continue
		}
		counts[author]++
	}
	return counts, wrong
}

// printChanges reports whether all changes were right. If the rules have changed, the plugin and each version must also have
// acted for each proxied member. A run without that step may be too short for a Reject.
func (r *rig) printChanges(out io.Writer, e *evidence) (ok bool) {
	if r.policies == nil {
		return true
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	defer table.Flush()
	fmt.Fprintln(table, "\nMEMBER\tCHANGED BY PLUGIN\tBY EACH VERSION OF THE RULES\tWRONG\t")
	ok = true
	for _, m := range r.all {
		if m.path == direct {
			continue
		}
		counts, wrong := r.countChanges(m, e)
		result := "ok"
		if wrong > 0 || len(r.rulesWritten) > 1 && slices.Contains(counts, 0) {
			result, ok = "FAILED", false
		}
		fmt.Fprintf(table, "%s\t%d\t%v\t%d\t%s\n", m.ID, counts[0], counts[1:], wrong, result)
	}
	return ok
}
