//go:build linux

// Package java runs members of share groups with Java's KafkaShareConsumer and its default settings. They do no work, and
// reject one record in a hundred.
package java

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

//go:embed Members.java
var source []byte

// Members is the process with all members. The caller must call Close.
type Members struct {
	process *exec.Cmd
	input   io.Writer
	output  io.Reader
	log     string
}

// Member names a member, and says where it consumes.
type Member struct {
	Bootstrap, Group, Topic string
	DLQTopic                string // if it is set, the member produces each record there before it rejects it
}

// Consumed is what a member has acknowledged in one call of Consume.
type Consumed struct {
	Records, Rejects, Polls int
	// LatencyMicros is the median age of the records, if their values begin with microseconds since 1970, in 8 bytes.
	LatencyMicros int64
}

// Start starts the process with the client of a release of Kafka. Its files are in dir.
func Start(ctx context.Context, dir, version string) (*Members, error) {
	jars, err := kafka.Jars(ctx, version)
	if err != nil {
		return nil, err
	}
	program := filepath.Join(dir, "Members.java")
	if err := os.WriteFile(program, source, 0o600); err != nil {
		return nil, err
	}
	m := &Members{log: filepath.Join(dir, "members.out")}
	log, err := os.Create(m.log)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	m.process = exec.CommandContext(ctx, "java", "-Dlog4j2.level=OFF", "-cp", jars+"/*", program)
	m.process.Stderr = log
	input, inputErr := m.process.StdinPipe()
	output, outputErr := m.process.StdoutPipe()
	m.input = input
	m.output = output
	return m, errors.Join(inputErr, outputErr, m.process.Start())
}

// Consume returns when the broker has confirmed the acknowledgements of at least so many records. A member joins its group
// with its first call. If ctx ends first, the process ends.
func (m *Members) Consume(ctx context.Context, who Member, records int) (Consumed, error) {
	all, err := m.ConsumeTogether(ctx, []Member{who}, records)
	return all[0], err
}

// ConsumeTogether is Consume for several members at the same time.
func (m *Members) ConsumeTogether(ctx context.Context, members []Member, records int) ([]Consumed, error) {
	stop := context.AfterFunc(ctx, func() { _ = m.process.Process.Kill() })
	defer stop()
	words := []any{records}
	for _, who := range members {
		words = append(words, who.Bootstrap, who.Group, who.Topic, cmp.Or(who.DLQTopic, "-"))
	}
	_, err := fmt.Fprintln(m.input, words...)
	all := make([]Consumed, len(members))
	for i, who := range members {
		if c := &all[i]; err == nil {
			_, err = fmt.Fscanln(m.output, &c.Records, &c.Rejects, &c.Polls, &c.LatencyMicros)
		}
		if err != nil {
			return all, fmt.Errorf("the Java member of %s: %w\n%s", who.Group, errors.Join(err, ctx.Err()), kafka.Tail(m.log, 15))
		}
	}
	return all, nil
}

// Close ends the process.
func (m *Members) Close() {
	_ = m.process.Process.Kill() // it may have ended by itself
	_ = m.process.Wait()
}
