// Command embedded runs the proxy as a library, with TLS on both sides, and produces one record through it. It reads
// tls.crt and tls.key from the directories ca, server and client. The test copies it into another module.
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/proxy"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	pair := must(tls.LoadX509KeyPair("server/tls.crt", "server/tls.key"))
	broker := must(kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"), kfake.TLS(&tls.Config{Certificates: []tls.Certificate{pair}})))

	config := proxy.Defaults()
	config.Bootstrap, config.BrokerPortsBase, config.Upstream, config.StateDir = "127.0.0.1:0", must(strconv.Atoi(os.Args[1])), broker.ListenAddrs(), ""
	config.BrokerTLS = must(proxy.NewBrokerTLS(proxy.BrokerTLSOptions{CA: "ca/tls.crt"}))
	config.ClientTLS = &proxy.ClientTLS{Certs: must(proxy.NewListenerCerts(proxy.ListenerCertsOptions{
		Cert: "server/tls.crt", Key: "server/tls.key", ClientAuth: proxy.ClientAuthRequire, ClientCA: "ca/tls.crt",
	}))}
	server := must(proxy.New(config))
	go server.Serve(ctx)

	identity := must(proxy.NewBrokerTLS(proxy.BrokerTLSOptions{CA: "ca/tls.crt", Cert: "client/tls.crt", Key: "client/tls.key"}))
	client := must(kgo.NewClient(kgo.SeedBrokers(server.Addr()), kgo.DialTLSConfig(identity.Config("127.0.0.1"))))
	fmt.Println("produced offset", must(client.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).First()).Offset)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
