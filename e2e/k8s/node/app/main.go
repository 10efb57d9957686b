// Command app runs in the pods of the tests, beside ackproxy and a client. It is a broker, with TLS if /tls has a
// certificate, or a worker, or does nothing.
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()

	if len(os.Args) == 2 && os.Args[1] == "worker" {
		if err := work(ctx); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	if len(os.Args) == 2 && os.Args[1] == "broker" {
		// clients get the address that the broker listens at, so it has to be the pod's
		listen := func(network, _ string) (net.Listener, error) {
			return net.Listen(network, net.JoinHostPort(os.Getenv("POD_IP"), "9092"))
		}
		opts := []kfake.Opt{kfake.ListenFn(listen), kfake.SeedTopics(1, "orders")}
		if pair, err := tls.LoadX509KeyPair("/tls/tls.crt", "/tls/tls.key"); err == nil {
			opts = append(opts, kfake.TLS(&tls.Config{Certificates: []tls.Certificate{pair}}))
		}
		c, err := testkit.NewBroker(opts...)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		defer c.Close()
	}
	<-ctx.Done()
}
