package config

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/audit"
)

const extraSink = "audit.extra_sink"

// addExtraSink appends audit.extra_sink to the sinks, unless they have it already or say none. With it, the injection
// chart can add a sink although the file belongs to the pod.
func (l *loader) addExtraSink() (s audit.Sink, added bool) {
	a := &l.config.Audit
	if a.ExtraSink == "" {
		return s, false
	}

	read, mistakes := settings.Read[audit.Sink]([]byte(a.ExtraSink))
	for _, m := range SplitConfigErrors(mistakes.Err()) {
		l.addProblem(l.nearestOrigin(extraSink), extraSink, strings.TrimPrefix(m.Key+": "+m.Problem, ": "), m.Hint)
	}

	for _, w := range mistakes.Warnings {
		l.warnAt(l.nearestOrigin(extraSink), extraSink, w.Problem, w.Hint)
	}

	if mistakes.Err() != nil || read.Type == audit.None ||
		slices.ContainsFunc(a.Sinks, func(s audit.Sink) bool {
			return s.Type == audit.None || s.String() == read.String()
		}) {
		return s, false
	}

	a.Sinks = append(a.Sinks, *read)
	return *read, true
}

var variableReference = regexp.MustCompile(`\$\{[A-Za-z_]\w*\}`)

// warnOfVariableInExtraSink is for values such as a client id, whose text ${NAME} only a server would refuse.
func (l *loader) warnOfVariableInExtraSink() {
	variable := variableReference.FindString(l.config.Audit.ExtraSink)
	if variable != "" && !l.hasProblemUnder(extraSink) {
		l.warnAt(l.nearestOrigin(extraSink), extraSink, variable+" is not replaced in this setting",
			"write the value in its place")
	}
}

// checkAuditStorage checks the files that the audit log needs. paths has the key of each sink.
func (l *loader) checkAuditStorage(sinks []audit.Sink, paths []string) {
	report := func(below string, err error) {
		for _, m := range SplitConfigErrors(err) {
			path := settings.Join(below, m.Key)
			l.addProblem(l.nearestOrigin(path), path, m.Problem, m.Hint)
		}
	}

	c := l.config
	report("audit.digest", c.Audit.Digest.Check())
	if c.Audit.Journal.Intents == audit.IntentsRequired && c.State.Dir == "" {
		const path = "audit.journal.intents"
		l.addProblem(l.nearestOrigin(path), path, "required needs a journal, but state.dir is empty",
			"set state.dir, or write best_effort")
	}

	usesStdout := c.Audit.PrintsUnsent() || slices.ContainsFunc(sinks, func(s audit.Sink) bool {
		return s.Type == audit.Stdout
	})
	_, isFormatChosen := l.origins["audit.format"]
	if isFormatChosen && c.Audit.UsesEnvelope() && c.Audit.hasSink(audit.File) && !usesStdout {
		const path = "audit.format"
		l.warnAt(l.nearestOrigin(path), path,
			"envelope applies only to standard output, and files keep the original format",
			"add the sink stdout, or remove audit.format")
	}

	for i, s := range sinks {
		if s.Cluster != nil && !l.hasProblemUnder("upstream") {
			_, err := s.Resolve(c.Upstream.Client()).Cluster.Options("")
			report(paths[i]+".cluster", err)
		}
	}
}

// stdoutUnsent is a value of Audit.Stdout.
const stdoutUnsent = "unsent"

func (a *Audit) hasSink(typ string) bool {
	return slices.ContainsFunc(a.Sinks, func(s audit.Sink) bool { return s.Type == typ })
}

// PrintsUnsent reports whether standard output gets the events that cannot be sent at a stop, and no others.
func (a *Audit) PrintsUnsent() bool { return a.Stdout == stdoutUnsent && !a.hasSink(audit.Stdout) }

// UsesEnvelope reports whether standard output gets each audit event in an envelope.
func (a *Audit) UsesEnvelope() bool { return a.Format == "envelope" }

// applyDefaultAuditFormat lets a chart choose the format for those who have chosen none. The variable for audit.format
// would override a user's file, which a chart cannot read.
func (l *loader) applyDefaultAuditFormat() {
	if _, chosen := l.origins["audit.format"]; !chosen {
		l.config.Audit.Format = l.config.Audit.DefaultFormat
	}
}

// dropDefaultStdoutSinkIfFallbackOnly applies audit.stdout. Without a topic, the default sink stays, or there would be
// no log.
func (l *loader) dropDefaultStdoutSinkIfFallbackOnly() {
	a := &l.config.Audit
	_, chosen := l.origins["audit.sinks"]
	if a.Stdout == stdoutUnsent && !chosen && a.hasSink(audit.Kafka) {
		a.Sinks = slices.DeleteFunc(a.Sinks, func(s audit.Sink) bool { return s.Type == audit.Stdout })
	}
}

// limitAuditFiles applies --audit-keep: it sets rotate.max_total of each file sink.
func (l *loader) limitAuditFiles(size string) {
	flag := origin{file: FromFlags, key: "--audit-keep"}
	total, err := settings.ParseInt(reflect.TypeFor[int64](), size)
	if err != nil || total < 1<<20 {
		l.addProblem(flag, "",
			fmt.Sprintf("%q is not a size of 1MiB or more", size), "write a size such as 500MiB or 1GiB")
		return
	}

	a := &l.config.Audit
	if !a.hasSink(audit.File) {
		l.addProblem(flag, "", "the audit log goes to no file", "add --audit file:audit.jsonl")
	}

	for i := range a.Sinks {
		s := &a.Sinks[i]
		if s.Type != audit.File {
			continue
		}
		if s.Rotate == nil {
			s.Rotate, _ = settings.Read[audit.Rotate](nil) // the defaults are valid
		}
		s.Rotate.MaxTotal = total
	}
}
