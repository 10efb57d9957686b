package kafka

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"text/template"
	"time"
)

//go:embed template/server.properties
var serverProperties string

//go:embed template/log4j2.yaml
var log4j2 []byte

// bootstrapCheckpoint is the file, in base64, that formatting leaves beside meta.properties on a 4.4.0 node with static
// voters. It has the feature levels of that release. It has neither a cluster id nor a node id, so it fits every node,
// and formatting needs no JVM.
//
//go:embed template/bootstrap-4.4.0.checkpoint
var bootstrapCheckpoint []byte

// QuickStart has options for a JVM that lives for minutes at most. Checking the bytecode of Kafka's own jars would take a
// quarter of a broker's start.
var QuickStart = []string{
	"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
	"-XX:-UsePerfData", // two JVMs can collide on its file, and warn of that on standard output
}

// jvm has the options of a broker.
var jvm = append([]string{"-Xmx600m", "-Xms128m"}, QuickStart...)

// Node is one broker and controller. Use it from one goroutine at a time.
type Node struct {
	ID int32

	cluster *Cluster
	jars    string
	dir     string
	base    int // port of INTERNAL; CLIENT, RELAYED, CONTROLLER and the listeners with TLS have the next ones
	process *Process
	out     *os.File
}

// host returns the address at which the other nodes reach this one.
func (n *Node) host() string {
	if n.cluster.Subnet == "" {
		return "127.0.0.1"
	}
	return fmt.Sprintf("%s.1%d", n.cluster.Subnet, n.ID)
}

func (n *Node) internal() string { return fmt.Sprintf("%s:%d", n.host(), n.base) }

// Client returns the advertised address of the CLIENT listener.
func (n *Node) Client() string { return fmt.Sprintf("127.0.0.1:%d", n.base+1) }

// Relayed returns the advertised address of the RELAYED listener. A relay has to listen there.
func (n *Node) Relayed() string { return fmt.Sprintf("%s:%d", n.cluster.relayHost(), n.base+2) }

// RelayTarget returns the address at which the RELAYED listener really listens.
func (n *Node) RelayTarget() string { return fmt.Sprintf("127.0.0.1:%d", n.base+2) }

// PID returns the process id of a running broker.
func (n *Node) PID() int { return n.process.PID() }

func (n *Node) log() string { return filepath.Join(n.dir, "out") }

func (n *Node) properties() string { return filepath.Join(n.dir, "server.properties") }

func (n *Node) configure(voters string) error {
	if err := os.MkdirAll(n.dir, 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(n.dir, "log4j2.yaml"), log4j2, 0o644); err != nil {
		return err
	}
	f, err := os.Create(n.properties())
	if err != nil {
		return err
	}
	defer f.Close()
	users, protocol := n.cluster.users(), "PLAINTEXT"
	if len(users) > 0 {
		protocol = "SASL_PLAINTEXT"
	}
	return template.Must(template.New("").Parse(serverProperties+"\n"+n.cluster.Properties)).Execute(f, map[string]any{
		"Users": users, "Protocol": protocol, "Secure": n.secure(), "PrincipalRule": PrincipalRule, "CA": n.cluster.CAFile(), "Certificate": n.cluster.Certificate(broker),
		"Sasl": map[string]time.Duration{"client": time.Hour, "relayed": time.Hour, "sasls": SessionLifetime},
		"ID":   n.ID, "Voters": voters, "Dir": n.dir, "Replicas": n.cluster.Options.Nodes, "RelayHost": n.cluster.relayHost(), "RelayedAt": cmp.Or(n.cluster.Host, "127.0.0.1"),
		"Host": n.host(), "Internal": n.base, "Client": n.base + 1, "Relayed": n.base + 2, "Controller": n.base + 3,
		"Patience": cmp.Or(n.cluster.Patience, 3*time.Second).Milliseconds(),
		"From42":   AtLeast(n.cluster.Version, "4.2.0"), "From43": AtLeast(n.cluster.Version, "4.3.0"),
	})
}

func (n *Node) java(args ...string) []string {
	classpath := strings.TrimSuffix(n.jars+"/*:"+n.cluster.Classpath, ":")
	if property := n.cluster.SystemProperty; property != "" {
		args = append([]string{"-D" + property}, args...)
	}
	return append(append([]string{"-cp", classpath, "-Dlog4j2.configurationFile=" + filepath.Join(n.dir, "log4j2.yaml")}, jvm...), args...)
}

// Start starts the node. Its directory may have data of an earlier run. Start does not wait: use Cluster.Ready.
func (n *Node) Start() error {
	out, err := os.OpenFile(n.log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	options := ProcessOptions{Output: out}
	if n.cluster.Subnet != "" {
		options.Namespace = fmt.Sprint("kafka-", n.ID)
	}
	p, err := Start("java", n.java("kafka.Kafka", n.properties()), options)
	if err != nil {
		return errors.Join(err, out.Close())
	}
	n.process, n.out = p, out
	return nil
}

// Kill sends SIGKILL and waits for the end. It does nothing if the node is not running.
func (n *Node) Kill() error {
	if n.process == nil {
		return nil
	}
	err := errors.Join(n.process.Kill(), n.out.Close())
	n.process = nil
	return err
}

// Stop sends SIGTERM and waits. If the node still runs after grace, Stop kills it: without a controller quorum a node
// does not end by itself.
func (n *Node) Stop(grace time.Duration) error {
	if n.process == nil {
		return nil
	}
	if err := n.process.Stop(grace); err != nil && !strings.Contains(err.Error(), "143") { // a JVM ends with 128 + SIGTERM
		return errors.Join(fmt.Errorf("node %d: %w", n.ID, err), n.Kill())
	}
	return n.Kill()
}

// Restart starts the node again and waits until the cluster is complete.
func (n *Node) Restart(ctx context.Context) error {
	if err := errors.Join(n.Kill(), n.Start()); err != nil {
		return err
	}
	return n.cluster.Ready(ctx)
}
