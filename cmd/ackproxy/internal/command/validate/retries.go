package validate

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// retryReport says in words what the retries of a policy do with some jobs.
type retryReport struct {
	Policy    string   `json:"policy"`
	Key       string   `json:"key"`
	Jobs      string   `json:"jobs"`
	Sentences []string `json:"sentences"`
}

// describeRetries returns a report for each route with retries.
func describeRetries(c config.Config) (all []retryReport) {
	for _, p := range c.Policies {
		parsed := p.Settings().DLQ
		for _, route := range parsed.RetryRoutes() {
			sentences := describeFailures(&parsed, route.Retry)
			sentences = append(sentences, describeRounds(route.Retry), describeRuns(c, route))
			if !parsed.RunsScheduler() {
				sentences = append(sentences, `This proxy only schedules the rounds, so "ackproxy dlq scheduler" must run.`)
			}
			all = append(all, retryReport{
				Policy:    p.Name,
				Key:       route.Key,
				Jobs:      describeJobs(route.Match, len(parsed.Rules) > 0),
				Sentences: sentences,
			})
		}
	}
	return all
}

func describeJobs(match dlq.Match, hasRules bool) string {
	var conditions []string
	add := func(name string, p pattern.Pattern) {
		if p != pattern.All {
			conditions = append(conditions, english.Named(name, string(p)))
		}
	}
	add("group", match.Group)
	add("topic", match.Topic)
	add("principal", match.Principal)

	switch {
	case len(conditions) > 0:
		return "the jobs of " + english.JoinWithAnd(conditions)
	case hasRules:
		return "the jobs that no earlier rule matches"
	}
	return "all jobs"
}

func describeFailures(c *dlq.Config, retry *dlq.Retry) (sentences []string) {
	var retried, others []string
	for _, failure := range []struct {
		kind, text    string
		hasDeadLetter bool
		setting       string
	}{
		{"release", "a Release of its last delivery attempt", c.OnReleaseAtLimit, "release_at_limit to on"},
		{"reject", "a Reject", c.OnReject, "reject to on"},
		{"crash", "a crash or an expired lock in its last attempt", c.Infer, "infer: true"},
		{"policy", "a Reject by a rule or policy", c.OnReject, "reject to on"},
	} {
		isWanted := slices.Contains(retry.After, failure.kind)
		if isWanted && failure.hasDeadLetter {
			retried = append(retried, failure.text)
			continue
		}

		others = append(others, failure.text)
		if isWanted {
			sentences = append(sentences, fmt.Sprintf("after: %s has no effect without a dead letter (add %s).",
				failure.kind, failure.setting))
		}
	}

	if len(others) > 0 {
		sentences = slices.Insert(sentences, 0, "A job is not retried after: "+strings.Join(others, "; ")+".")
	}
	if len(retried) > 0 {
		sentences = slices.Insert(sentences, 0, "A job is retried after: "+strings.Join(retried, "; ")+".")
	}
	return sentences
}

func describeRounds(retry *dlq.Retry) string {
	target := retry.To
	if target == dlq.RetryToSource {
		target = "its own topic"
	}
	return fmt.Sprintf("It gets up to %s in %s: the first after %s, and the last after about %s.",
		english.Count(retry.Rounds, "round"), target, settings.FormatDuration(retry.Backoff.First),
		roughDuration(retry.TotalDelay()))
}

func describeRuns(c config.Config, route dlq.RetryRoute) string {
	limit := cmp.Or(c.ConfiguredLimits()(string(route.Match.Group)), policy.DefaultDeliveryLimit)
	return fmt.Sprintf("With a delivery limit of %d, it runs at most %d times, and then becomes an open dead letter.",
		limit, limit*(route.Retry.Rounds+1))
}

// roughDuration returns a duration in the largest unit of which it has at least two.
func roughDuration(d time.Duration) string {
	for _, unit := range []struct {
		name   string
		length time.Duration
	}{{"day", 24 * time.Hour}, {"hour", time.Hour}, {"minute", time.Minute}} {
		if d >= 2*unit.length {
			return english.Count(int64(d.Round(unit.length)/unit.length), unit.name)
		}
	}
	return english.Count(int64(d/time.Second), "second")
}

func (r *retryReport) print(w io.Writer) {
	fmt.Fprintf(w, "policy %s, %s, for %s:\n", r.Policy, r.Key, term.Visible(r.Jobs))
	for _, sentence := range r.Sentences {
		fmt.Fprintf(w, "  %s\n", sentence)
	}
}
