package kubectl

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
)

// "dlq ui" listens on the loopback of the operator's pod, and kubectl port-forward connects this machine to it. The
// command makes its secret itself, and prints it only to kubectl exec, so it is in no command line and no pod log.

const loopback = "127.0.0.1"

var (
	linkInPod      = regexp.MustCompile(`http://127\.0\.0\.1:(\d+)/#`)
	forwardingLine = regexp.MustCompile(`^Forwarding from 127\.0\.0\.1:(\d+) ->`)
)

// localPagePort returns the port of --listen, which means an address of this machine.
func (i *invocation) localPagePort() (string, error) {
	host, port, err := net.SplitHostPort(i.cmd.Flags().Lookup("listen").Value.String())
	if err != nil || (host != loopback && host != "localhost") {
		return "", cli.UsageErrorf("--listen: write %s:PORT, because the plugin opens the page only on this machine "+
			"(for a team, see docs/dead-letters-team.md)", loopback)
	}
	return port, nil
}

// servePage runs "dlq ui" in a pod, and forwards a local port to it. When one of the two ends, it ends the other.
func (i *invocation) servePage(ctx context.Context, t execTarget, s session, localPort string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	output, commandStdout, err := os.Pipe()
	if err != nil {
		return err
	}
	defer output.Close()

	forwardResult := make(chan error, 1)
	go func() {
		err := i.forwardToLink(ctx, t, output, localPort)
		if ctx.Err() != nil { // the command has ended first, and its result says why
			err = nil
		}
		if err != nil {
			cancel()
		}
		forwardResult <- err
	}()

	i.setFlag("listen", net.JoinHostPort(loopback, "0"))
	commandErr := i.execInContainer(ctx, t, s, nil, commandStdout)
	cancel()
	commandStdout.Close()

	if err := <-forwardResult; err != nil {
		return err
	}
	return commandErr
}

// forwardToLink waits for the link in the command's output, prints it with the local address, and forwards that address
// until ctx ends. It returns nil if the command ends without a link.
func (i *invocation) forwardToLink(ctx context.Context, t execTarget, output *os.File, localPort string) error {
	stop := context.AfterFunc(ctx, func() { output.Close() }) // a login helper of kubectl may hold the other end
	defer stop()

	var announcement strings.Builder
	for lines := bufio.NewScanner(output); lines.Scan(); {
		fmt.Fprintln(&announcement, lines.Text())
		link := linkInPod.FindStringSubmatch(lines.Text())
		if link == nil {
			continue
		}

		return i.keepForwarding(ctx, t, localPort, link[1], func(port string) {
			fmt.Print(strings.Replace(announcement.String(), link[0], "http://"+loopback+":"+port+"/#", 1))
			fmt.Println("The page runs until you press Ctrl-C, which also stops a running action.")
		})
	}
	return nil
}

// keepForwarding starts kubectl port-forward again for as long as it reaches the pod, because kubectl may give up when a
// browser drops a single connection. It calls onListening once, and always returns an error.
func (i *invocation) keepForwarding(ctx context.Context, t execTarget, localPort, podPort string, onListening func(port string)) error {
	chosenPort, lastMessage, err := i.forwardPort(ctx, t, localPort+":"+podPort, onListening)
	if chosenPort == "" {
		err = explainKubectlFailure(err, lastMessage, i.describeInChartNamespace("create pods/portforward"))
		if errors.Is(err, errForbidden) {
			return err
		}
		return fmt.Errorf("kubectl could not forward a port to the page\n%s", lastMessage)
	}

	for chosenPort != "" {
		chosenPort, lastMessage, _ = i.forwardPort(ctx, t, chosenPort+":"+podPort, func(string) {}) // the message says more
	}
	return fmt.Errorf("the connection to the page has ended, which stops a running action (run the command again)\n%s", lastMessage)
}

// forwardPort runs kubectl port-forward to its end. It returns the local port, or "" if kubectl has never listened.
func (i *invocation) forwardPort(ctx context.Context, t execTarget, ports string, onListening func(port string)) (port, lastMessage string, err error) {
	// The user sees only the last message, because kubectl also logs each connection that a browser drops.
	var messages bytes.Buffer
	forward := i.kubectlCmd(ctx, i.chartNamespace, "port-forward", t.object, "--address="+loopback, ports)
	forward.Stderr = &messages
	output, err := forward.StdoutPipe()
	if err != nil {
		return "", err.Error(), err
	}

	listenedAt := make(chan string, 1)
	go func() { listenedAt <- awaitListening(output, onListening) }()
	err = cli.RunSubprocess(forward) // closes output

	lines := strings.Split(strings.TrimSpace(messages.String()), "\n")
	return <-listenedAt, lines[len(lines)-1], err
}

// awaitListening reads the output of kubectl port-forward to its end, because kubectl prints a line for each connection.
func awaitListening(output io.Reader, onListening func(port string)) (port string) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if found := forwardingLine.FindStringSubmatch(lines.Text()); found != nil && port == "" {
			port = found[1]
			onListening(port)
		}
	}
	return port
}
