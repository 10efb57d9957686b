//go:build frameworks

package frameworks

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// workMillis is the time for one record. Each application waits until its invoice is stored, so the linger of its
// producer stands in for the work.
const workMillis = "30"

// application reads purchases in a share group, and writes an invoice for each.
type application struct {
	name    string
	project string // the directory of its Maven project
	jar     string // relative to project
	threads int    // members of the group in each pod
	// brokersProperty names the system property for the bootstrap servers.
	brokersProperty string
	properties      []string
}

var (
	spring = application{
		name:            "Spring, 3 threads",
		project:         "../../examples/consumer-spring",
		jar:             "target/billing.jar",
		threads:         3,
		brokersProperty: "spring.kafka.bootstrap-servers",
		properties:      []string{"billing.threads=3", "spring.kafka.producer.properties.linger.ms=" + workMillis},
	}
	quarkus = application{
		name:            "Quarkus, defaults",
		project:         "quarkus",
		jar:             "target/quarkus-app/quarkus-run.jar",
		threads:         1,
		brokersProperty: "kafka.bootstrap.servers",
		properties:      []string{"kafka.linger.ms=" + workMillis},
	}
	tunedQuarkus = quarkus.withProperty("Quarkus, `retry-max-wait=1`",
		"mp.messaging.incoming.purchases.retry-max-wait=1")
)

func (a application) withProperty(name, property string) application {
	a.name = name
	a.properties = append(slices.Clone(a.properties), property)
	return a
}

func (a application) build(t *testing.T) {
	noError(t, kafka.Need("mvn", "maven"))
	noError(t, kafka.Run(t.Context(), "mvn", "-q", "-B", "-f", a.project, "package", "-Dmaven.test.skip"))
}

// start runs a process of the application until the test ends.
func (a application) start(t *testing.T, p *pod, brokers, group, purchases string) {
	properties := append(slices.Clone(a.properties), a.brokersProperty+"="+brokers, "billing.group="+group,
		"billing.purchases="+purchases, "billing.invoices="+p.invoiceTopic)
	args := []string{"-Xmx160m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"} // many of them share a machine
	for _, property := range properties {
		args = append(args, "-D"+property)
	}
	args = append(args, "-jar", filepath.Join(a.project, a.jar))

	log, err := os.Create(filepath.Join(p.dir, "application.log"))
	noError(t, err)
	process, err := kafka.Start("java", args, kafka.ProcessOptions{Output: log})
	noError(t, err)

	t.Cleanup(func() {
		defer log.Close()
		if !process.Running() {
			t.Errorf("the application of %s has ended by itself:\n%s", p.name, kafka.Tail(log.Name(), 20))
			return
		}
		noError(t, process.Kill())
	})
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func purchaseJSON(id string) string {
	return fmt.Sprintf(`{"id":%q,"quantity":1,"priceCents":100}`, id)
}
