//go:build linux

package peer

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// BuildAckproxy builds the proxy from this checkout in the same way as a release. It returns the path of the program.
func BuildAckproxy(ctx context.Context, dir string) (string, error) {
	root, err := kafka.ModuleRoot()
	if err != nil {
		return "", err
	}
	bin := filepath.Join(dir, "ackproxy")
	return bin, kafka.Run(ctx, "env", "CGO_ENABLED=0", "go", "build", "-C", root, "-trimpath", "-buildvcs=false", "-ldflags", "-s -w", "-o", bin, "./cmd/ackproxy")
}

// Setup is a configuration of ackproxy.
type Setup uint8

// The setups.
const (
	Nothing Setup = iota
	Metrics       // metrics, but no audit log
	Audit         // metrics, and an audit log in a file
	Topic         // metrics, and an audit log in a topic of the broker, which must be a real one
	DLQ           // like Audit, with the policy dlq; the flags must name its configuration
	Fleet         // like Topic, with the policy dlq
)

// HasPolicy reports whether the setup has the policy dlq.
func (s Setup) HasPolicy() bool { return s == DLQ || s == Fleet }

// AuditTopic returns the topic of the setups Topic and Fleet.
func (p *Peer) AuditTopic() string { return p.Name + ".audit" }

// Suffix returns the suffix for the contender's name.
func (s Setup) Suffix() string {
	return [...]string{"", "-metrics", "-audit", "-kafka", "-dlq", "-fleet"}[s]
}

// Ackproxy returns the proxy as a contender. command may be "/bin/ackproxy" or "env GOMAXPROCS=1 /bin/ackproxy", for
// example.
func Ackproxy(name, command string, setup Setup, flags ...string) (*Peer, error) {
	words := strings.Fields(command)
	if len(words) == 0 {
		return nil, errors.New("an empty command")
	}
	title := name + [...]string{", metrics and audit off", ", metrics on, audit off", ", metrics on, audit to a file", ", metrics on, audit to Kafka",
		", metrics on, audit to a file, policy dlq", ", metrics on, audit to Kafka, policy dlq"}[setup]
	p := &Peer{Name: name + setup.Suffix(), Title: title, Version: version(words), ShareVersion: frames.ShareVersion,
		Build: name, Setup: setup, Audited: setup >= Audit}
	p.command = func(at Place) (Command, error) {
		sink, admin := "none", "none"
		if setup != Nothing {
			admin = at.admin()
		}
		switch setup {
		case Audit, DLQ:
			sink = "file:" + at.audit()
		case Topic, Fleet:
			sink = "kafka:" + p.AuditTopic()
		}
		args := append(append([]string{}, words...), "run", "--listen", fmt.Sprintf("127.0.0.1:%d", at.Listen), "--upstream",
			fmt.Sprintf("127.0.0.1:%d", at.Upstream), "--broker-ports", fmt.Sprint(at.brokers()), "--audit", sink, "--admin", admin,
			"--state", filepath.Join(at.Dir, "state"), "--log-level", "warn")
		c := Command{Args: append(args, flags...)}
		if at.TLS {
			c.Env = []string{"ACKPROXY_LISTEN_TLS_CERT=" + filepath.Join(at.Dir, "tls.crt"), "ACKPROXY_LISTEN_TLS_KEY=" + filepath.Join(at.Dir, "tls.key")}
		}
		return c, nil
	}
	return p, nil
}

func version(words []string) string {
	args := append(append([]string{}, words[1:]...), "version")
	s, err := output(words[0], args...)
	if err != nil {
		return "unknown"
	}
	s, _, _ = strings.Cut(s, "\n")
	return strings.TrimPrefix(s, "ackproxy ")
}
