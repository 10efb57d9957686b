package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/report"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// setups are the configurations of ackproxy that -with can name.
var setups = map[string]peer.Setup{"off": peer.Nothing, "metrics": peer.Metrics, "audit": peer.Audit}

// peerNames are the contenders that -peers can name.
var peerNames = []string{peer.DirectName, "haproxy", "kroxylicious", "ackproxy", "ackproxy-metrics", "ackproxy-audit", "ackproxy-dlq",
	"haproxy-tls", "kroxylicious-tls", "ackproxy-tls", "ackproxy-audit-tls"}

// find finds the chosen contenders. It reports missing ones, here and in the report.
func (b *bench) find(ctx context.Context) error {
	for name := range strings.SplitSeq(b.peersOptions.peers, ",") {
		p, err := b.findPeer(ctx, name)
		if errors.As(err, &misuse{}) {
			return err
		}
		if err != nil {
			b.say.loud("LEFT OUT: %s: %v", name, err)
			b.report.Missing = append(b.report.Missing, report.Missing{Name: name, Why: err.Error()})
			continue
		}
		b.peers = append(b.peers, p)
	}
	if err := b.findVariants(); err != nil {
		return err
	}
	for _, p := range b.peers {
		b.report.Peers = append(b.report.Peers, report.Peer{Name: p.Name, Title: p.Title, Version: p.Version, Note: p.Note})
	}
	if len(b.peers) == 0 {
		return errors.New("no contender is there")
	}
	return nil
}

// findVariants adds each variant of ackproxy in each setup, with TLS if other contenders use it.
func (b *bench) findVariants() error {
	for _, v := range b.variants {
		for _, setup := range b.setups {
			p, err := b.ackproxyPeer(v[0], v[1], setup)
			if b.securesVariants {
				p, err = peer.Secured(p, err)
			}
			if err != nil {
				return misuse{fmt.Errorf("-variant %s: %w", v[0], err)}
			}
			if slices.ContainsFunc(b.peers, func(other *peer.Peer) bool { return other.Name == p.Name }) {
				return misuse{fmt.Errorf("-variant %s: there is already a contender %s; choose another name", v[0], p.Name)}
			}
			b.peers = append(b.peers, p)
		}
	}
	return nil
}

// ackproxyPeer returns a build of ackproxy as a contender.
func (b *bench) ackproxyPeer(name, command string, setup peer.Setup) (*peer.Peer, error) {
	if setup != peer.DLQ {
		return peer.Ackproxy(name, command, setup)
	}
	file, err := b.policyFile()
	if err != nil {
		return nil, err
	}
	return peer.Ackproxy(name, command, setup, "--config", file)
}

func (b *bench) findPeer(ctx context.Context, name string) (*peer.Peer, error) {
	switch name {
	case peer.DirectName:
		return peer.Direct(), nil
	case "haproxy":
		return peer.HAProxy()
	case "kroxylicious":
		return peer.Kroxylicious(ctx, false, fenced())
	}
	if plain, isSecured := strings.CutSuffix(name, "-tls"); isSecured && slices.Contains(peerNames, name) {
		return peer.Secured(b.findPeer(ctx, plain))
	}
	for _, setup := range []peer.Setup{peer.Nothing, peer.Metrics, peer.Audit, peer.DLQ} {
		if name == "ackproxy"+setup.Suffix() {
			return b.ackproxyPeer("ackproxy", b.ackproxy, setup)
		}
	}
	return nil, misuse{fmt.Errorf("no contender is called %q; there are %s", name, strings.Join(peerNames, ", "))}
}

const installUsage = `Fetch Kroxylicious and Kafka from Maven Central into e2e/.cache ($E2E_CACHE). HAProxy comes from Debian: apt-get install haproxy.

  go run ./bench install`

// installCommand fetches the contenders that can be fetched, and reports the others.
func installCommand(ctx context.Context, args []string) error {
	if err := parse(newFlags(installUsage), args, 0); err != nil {
		return err
	}
	_, kroxyliciousErr := peer.Kroxylicious(ctx, true, false)
	_, haproxyErr := peer.HAProxy()
	_, kafkaErr := kafka.Jars(ctx, kafkaVersion)
	missing := 0
	for _, r := range []struct {
		name string
		err  error
	}{{"haproxy", haproxyErr}, {"kroxylicious", kroxyliciousErr}, {"kafka", kafkaErr}} {
		if r.err != nil {
			missing++
			fmt.Fprintf(os.Stderr, "MISSING: %s: %v\n", r.name, r.err)
			continue
		}
		fmt.Printf("%s is there\n", r.name)
	}
	if missing > 0 {
		return fmt.Errorf("%d contenders are missing", missing)
	}
	return nil
}

// startBroker starts the broker stand-in on the ports, and returns when it listens. Its errors go to a file in dir.
func startBroker(ctx context.Context, dir string, ports []int) (*kafka.Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	args := []string{"_broker"}
	for _, p := range ports {
		args = append(args, fmt.Sprint(p))
	}
	out, err := os.Create(complaints(dir))
	if err != nil {
		return nil, err
	}
	defer out.Close()
	p, err := kafka.Start(self, args, kafka.ProcessOptions{Output: out})
	if err != nil {
		return nil, err
	}
	if err := peer.Listening(ctx, p, fmt.Sprintf("127.0.0.1:%d", slices.Max(ports))); err != nil {
		return nil, errors.Join(err, p.Kill())
	}
	return p, nil
}

// complaints returns the file with the errors of the broker stand-in.
func complaints(dir string) string { return filepath.Join(dir, "broker.out") }

// commit returns the current commit, with "-dirty" if files were changed.
func commit() string {
	out, err := exec.Command("git", "describe", "--always", "--dirty", "--abbrev=12", "--exclude=*").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(out))
}
