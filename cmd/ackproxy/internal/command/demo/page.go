package demo

import (
	"fmt"
	"net"
	"os/exec"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
)

// listenAndAnnounceWebUI prints the address of the web UI, and binds its port for the proxy.
func listenAndAnnounceWebUI(cmd *cobra.Command, o *Options, open bool) (net.Listener, error) {
	ln, err := listenForPage(o)
	if err != nil {
		return nil, fmt.Errorf("the web UI: %w", err)
	}

	address := "http://" + ln.Addr().String() + "/"
	cmd.PrintErrln("Web UI: " + address)
	o.Page = address
	o.Admin = ln

	if open {
		if err := openInBrowser(address); err != nil {
			cmd.PrintErrf("cannot open a browser: %v\n", err)
		}
	}
	return ln, nil
}

// listenForPage prefers the default admin port, so that "ackproxy explain" and "ackproxy tail" find the demo.
func listenForPage(o *Options) (net.Listener, error) {
	if o.Ports.Allows(cli.DefaultAdmin) {
		if ln, err := net.Listen("tcp", cli.DefaultAdmin); err == nil {
			return ln, nil
		}
	}
	return o.Ports.Listen()
}

// openInBrowser opens an address in the browser of the user.
func openInBrowser(address string) error {
	name := "xdg-open"
	args := []string{address}
	switch runtime.GOOS {
	case "darwin":
		name = "open"
	case "windows":
		name = "rundll32"
		args = []string{"url.dll,FileProtocolHandler", address}
	}

	cmd := exec.Command(name, args...)
	if err := cmd.Start(); err != nil {
		return err
	}

	go func() { _ = cmd.Wait() }()
	return nil
}
