package dlq

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/registrytest"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

const customerOrderSchema = `{"type":"record","name":"Order","fields":[
	{"name":"customer","type":{"type":"record","name":"Customer","fields":[{"name":"id","type":"string"}]}},
	{"name":"ledger","type":"long"},{"name":"zip","type":"string"}]}`

// valueRig has the dead letters order-0 to order-3: Avro of cus_1019 and of cus_7, JSON of cus_1019, and text.
type valueRig struct {
	t        *testing.T
	address  string
	registry *registrytest.Registry
	schema   registrytest.Avro
}

func newValueRig(t *testing.T) *valueRig {
	r := &valueRig{t: t, registry: registrytest.Start(t)}
	r.address = testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders")).ListenAddrs()[0]
	r.schema = r.registry.AddAvro(customerOrderSchema)

	client := r.newClient()
	values := [][]byte{r.encode("cus_1019", "0"), r.encode("cus_7", "0"), []byte(`{"customer":{"id":"cus_1019"}}`), []byte("a/b")}
	for i, value := range values {
		l := letter.Letter{
			Group: "billing", Topic: "orders", TopicID: codec.UUID{1}, Offset: int64(100 + i), Reason: letter.ClientReject,
			Payload: letter.Full, Time: time.Now(), Source: &policy.Record{},
		}
		record := &kgo.Record{Topic: "dlq.orders", Key: fmt.Append(nil, "order-", i), Value: value}
		for _, h := range l.Headers(letter.KIP1191) {
			record.Headers = append(record.Headers, kgo.RecordHeader(h))
		}
		if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

func (r *valueRig) encode(customer, zip string) []byte {
	return r.schema.Encode(map[string]any{"customer": map[string]any{"id": customer}, "ledger": int64(1<<53 + 1), "zip": zip})
}

func (r *valueRig) newClient(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(r.address))...)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(client.Close)
	return client
}

// want runs a dlq command. REGISTRY stands for the flag.
func (r *valueRig) want(status int, text, command string) clitest.Result {
	r.t.Helper()
	command = strings.Replace(command, "REGISTRY", "--schema-registry "+r.registry.URL(), 1)
	result := clitest.InProcess(r.t, strings.Fields("dlq "+command+" --topic dlq.orders --bootstrap-server "+r.address)...)
	if result.Status != status || !strings.Contains(result.Out+result.Err, text) {
		r.t.Errorf("%s: got %+v, want status %d and %q", command, result, status, text)
	}
	return result
}

func TestValueFiltersInEachCommand(t *testing.T) {
	r := newValueRig(t)
	r.want(0, "= 2 open", "inspect REGISTRY --filter value=*cus_1019*")
	r.want(0, "= 2 open", "inspect REGISTRY --filter value.customer.id!=cus_1019")
	r.want(0, "= 3 open", "inspect REGISTRY --filter value.customer.id.in=cus_1019,cus_7")
	r.want(0, "= 1 open", "inspect REGISTRY --filter value=a?b")
	r.want(0, "order-1", "show REGISTRY --filter value.customer.id=cus_7 --filter value.ledger=9007199254740993")
	r.want(0, "Discarded 1 ", "discard REGISTRY --filter value.customer.id=cus_7")
	r.want(0, "Replayed 2 ", "redrive REGISTRY --filter value.customer.id=cus_1019")
	r.want(0, "Deleted 2 ", "purge REGISTRY --yes --filter value=*cus_1019*")
	r.want(2, "a field has no name", "inspect --filter value.customer..id=x")
	r.want(2, "is not a pattern", "inspect --filter value=*[*")
}

func TestUndecodableValueMatchesNeitherWay(t *testing.T) {
	r := newValueRig(t)
	const unchecked = "could not check 2 dead letters"
	for _, filter := range []string{"value=*cus_1019*", "value!=*cus_1019*", "value.customer.id!=cus_1019"} {
		if result := r.want(1, unchecked, "inspect --filter "+filter); !strings.Contains(result.Out, "= 1 open") {
			t.Errorf("%s: got %s, want one match", filter, result.Out)
		}
	}
	r.want(1, "For the record orders/0/100,", "show --filter value=*cus*")
	r.want(1, `"id": "cus_1019"`, "show --value-only --filter value=*cus*")
	r.want(1, "add --schema-registry", "show --filter value=*cus*")
	r.want(0, "= 1 open", "inspect --filter value=*cus* --filter key=order-2")
	r.want(0, "= 4 open", "inspect")

	r.want(1, unchecked, "discard --filter value=a/b")
	r.want(1, "Replayed 1 ", "redrive --filter value=*cus_1019*")
	r.want(0, "Discarded 2 ", "discard --all")

	// They are closed now, which matters only to those who look or erase.
	r.want(0, "Replayed 0 ", "redrive --filter value=*cus_1019*")
	r.want(0, "No matching", "inspect --filter value=*cus* --filter state=open")
	r.want(1, unchecked, "purge --yes --filter value=*cus_1019*")
}

func TestValueFile(t *testing.T) {
	r := newValueRig(t)
	shown := r.want(0, "9007199254740993", "show REGISTRY --value-only --filter key=order-0").Out
	redrive := func(text string) string {
		file := filepath.Join(t.TempDir(), "value.json")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "redrive REGISTRY --value-file " + file
	}
	corrected := redrive("\ufeff" + strings.NewReplacer(`"0"`, `"10115"`, "\n", "\r\n").Replace(shown))

	r.want(2, "select 4", corrected)
	r.want(2, "postcode", redrive(strings.Replace(shown, "zip", "postcode", 1))+" --filter key=order-0")
	r.want(2, "own value", redrive(shown)+" --filter key=order-0")
	r.want(2, "empty", redrive("\n")+" --filter key=order-3")
	r.want(2, "no such file", "redrive --value-file missing.json")
	r.want(0, "change:\n  - \"zip\": \"0\"\n  + \"zip\": \"10115\"\n", corrected+" --filter key=order-0 --dry-run")
	r.want(0, "Replayed 1 ", corrected+" --filter key=order-0")
	r.want(1, "was not sent", corrected+" --filter key=order-0")

	r.want(0, "with a value edited by", "show REGISTRY --filter key=order-0 --filter value.zip=0")
	copies := r.newClient(kgo.ConsumeTopics("orders")).PollFetches(t.Context()).Records()
	if want := r.encode("cus_1019", "10115"); len(copies) != 1 || string(copies[0].Value) != string(want) {
		t.Errorf("got %d copies, the first with %q; want one with %q", len(copies), copies[0].Value, want)
	}
}
