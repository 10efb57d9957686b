// Command install prepares what the end-to-end tests need: the jars of each Kafka release, the Python environment, the
// compiled clients, a schema registry, and axe-core for the live page. It puts them into e2e/.cache or $E2E_CACHE. If it
// has not run, the tests do the same.
package main

import (
	"context"
	"log"
	"path/filepath"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/page"
	"github.com/ackproxy/ackproxy/e2e/registry"
)

func main() {
	log.SetFlags(0)
	ctx := context.Background()
	for _, v := range kafka.Versions {
		dir, err := kafka.Jars(ctx, v)
		if err != nil {
			log.Fatal(err)
		}
		log.Printf("Kafka %s: %s", v, dir)
	}
	if _, err := kafka.ShareGroupsTool(ctx); err != nil { // downloads all of Kafka's tools
		log.Fatal(err)
	}
	if err := client.Install(ctx); err != nil {
		log.Fatal(err)
	}
	log.Printf("clients: %v and %s", client.Kinds, client.Kafkats)
	root, err := kafka.ModuleRoot()
	if err != nil {
		log.Fatal(err)
	}
	for _, dir := range []string{"examples/plugin-python", "e2e/clients/chdb"} {
		if _, err := kafka.Venv(ctx, filepath.Join(root, dir, "requirements.txt")); err != nil {
			log.Fatal(err)
		}
	}
	if _, err := registry.Install(ctx); err != nil {
		log.Fatal(err)
	}
	if _, err := registry.InstallSerializers(ctx); err != nil {
		log.Fatal(err)
	}
	if _, err := page.Axe(ctx); err != nil {
		log.Fatal(err)
	}
}
