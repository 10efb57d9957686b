package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// Members and sidecars run in the rig's own namespace, at subnet.1. Broker n has subnet.1n for the other brokers, and
// subnet.2n or subnet.3n for clients. Replica n of the gateway has subnet.4n.
const (
	subnet         = "10.9.0"
	serviceAddress = subnet + ".100" // leads to a replica of the gateway, as a Service does on Kubernetes
	gatewayName    = "gateway.test"
	brokers        = 3
)

func brokerHost(id int) string    { return fmt.Sprint("kafka-", id) }
func brokerName(id int) string    { return brokerHost(id) + ".test" }
func brokerAddress(id int) string { return brokerName(id) + ":9092" }
func replicaHost(n int) string    { return fmt.Sprint("gateway-", n) }
func replicaAddress(n int) string { return fmt.Sprintf("%s.4%d", subnet, n) }

// network is a bridge with a namespace for each broker and replica, and their names. It ends with the process.
type network struct {
	dir   string
	moved [brokers + 1]bool // by id: the broker has its other address
}

func (n *network) create(ctx context.Context) error {
	if err := n.publishNames(true); err != nil {
		return err
	}
	script := `cd "$1"
		echo 'nameserver 127.0.0.1' >resolv.conf
		mount --bind resolv.conf /etc/resolv.conf
		mount --bind hosts /etc/hosts
		mkdir -p /run/netns
		mount -t tmpfs none /run/netns
		ip link set lo up
		ip link add lan up address 02:00:00:00:00:01 type bridge
		ip address add $2.1/24 dev lan
		host() {
			ip netns add $1
			ip link add $1 up master lan type veth peer name eth0 netns $1
			ip -n $1 link set lo up
			ip -n $1 link set eth0 up
			ip -n $1 address add $2/24 dev eth0
		}
		for n in 1 2 3; do
			host kafka-$n $2.1$n
			ip -n kafka-$n address add $2.2$n/24 dev eth0
		done
		for n in 1 2; do host gateway-$n $2.4$n; done`
	if err := kafka.Run(ctx, "sh", "-ec", script, "sh", n.dir, subnet); err != nil {
		return err
	}
	return balance(ctx, 1, 2)
}

func (n *network) clientIP(id int) string {
	if n.moved[id] {
		return fmt.Sprintf("%s.3%d", subnet, id)
	}
	return fmt.Sprintf("%s.2%d", subnet, id)
}

// publishNames writes the file that all processes see as /etc/hosts.
func (n *network) publishNames(withBrokers bool) error {
	self, err := os.Hostname()
	if err != nil {
		return err
	}
	text := fmt.Sprintf("127.0.0.1 localhost %s\n%s %s\n", self, serviceAddress, gatewayName)
	for id := 1; withBrokers && id <= brokers; id++ {
		text += n.clientIP(id) + " " + brokerName(id) + "\n"
	}
	return os.WriteFile(filepath.Join(n.dir, "hosts"), []byte(text), 0o644)
}

// move gives a broker's name another address. Nobody has the old one then.
func (n *network) move(ctx context.Context, id int) error {
	if err := kafka.Run(ctx, "ip", "-n", brokerHost(id), "address", "del", n.clientIP(id)+"/24", "dev", "eth0"); err != nil {
		return err
	}
	n.moved[id] = !n.moved[id]
	if err := kafka.Run(ctx, "ip", "-n", brokerHost(id), "address", "add", n.clientIP(id)+"/24", "dev", "eth0"); err != nil {
		return err
	}
	return n.publishNames(true)
}

// balance sends new connections for the gateway to two replicas, which may be the same.
func balance(ctx context.Context, a, b int) error {
	return setTable(ctx, "", "service", fmt.Sprintf(`chain out {
		type nat hook output priority -100
		ip daddr %[1]s numgen random mod 2 == 0 dnat to %[2]s
		ip daddr %[1]s dnat to %[3]s
	}`, serviceAddress, replicaAddress(a), replicaAddress(b)))
}

// setTable replaces a table of nftables on a host. The empty host is the rig's own.
func setTable(ctx context.Context, host, name, content string) error {
	return nft(ctx, host, fmt.Sprintf("table ip %[1]s\ndelete table ip %[1]s\ntable ip %[1]s {\n%[2]s\n}\n", name, content))
}

func nft(ctx context.Context, host, script string) error {
	cmd := exec.CommandContext(ctx, "nft", "-f", "-")
	if host != "" {
		cmd = exec.CommandContext(ctx, "ip", "netns", "exec", host, "nft", "-f", "-")
	}
	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w\n%s", err, out)
	}
	return nil
}

// chain returns rules for the packets of a hook, input or output.
func chain(hook string, rules ...string) string {
	return fmt.Sprintf("chain %[1]s {\ntype filter hook %[1]s priority 0\n%[2]s\n}\n", hook, strings.Join(rules, "\n"))
}

// dropAll cuts a host off. It still answers ARP, so no sender gets an error.
var dropAll = chain("input", "iifname eth0 drop") + chain("output", "oifname eth0 drop")
