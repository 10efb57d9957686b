package dlq

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/internal/testkit/registrytest"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

const shownOrderSchema = `{"type":"record","name":"Order","fields":[
	{"name":"id","type":"long"},{"name":"to","type":"string"}]}`

var shownOrder = map[string]any{"id": int64(9007199254740993), "to": "Müller <b>\u202e\u009b"}

const shownOrderJSON = `{"id":9007199254740993,"to":"Müller <b>\u202e\u009b"}`

// brokerWithPayloads returns the address of a broker with a dead letter for each record, at the offset of its index.
func brokerWithPayloads(t *testing.T, records ...policy.Record) string {
	t.Helper()
	address := clitest.Cluster(t, kfake.SeedTopics(1, "orders", "dlq.orders"))
	cl, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	for i, source := range records {
		l := letter.Letter{Group: "billing", Topic: "orders", TopicID: codec.UUID{1}, Offset: int64(i),
			Reason: letter.ClientReject, Payload: letter.Full, Time: time.Now(), Source: &source}
		r := &kgo.Record{Topic: "dlq.orders", Key: source.Key, Value: source.Value}
		for _, h := range l.Headers(letter.KIP1191) {
			r.Headers = append(r.Headers, kgo.RecordHeader(h))
		}
		if err := cl.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	return address
}

func TestShowDecodesKeysAndValues(t *testing.T) {
	t.Parallel()
	registry := registrytest.Start(t)
	key := registry.AddAvro(`"string"`).Encode("k")
	value := registry.AddAvro(shownOrderSchema).Encode(shownOrder)
	at := " --bootstrap " + brokerWithPayloads(t,
		policy.Record{Key: key, Value: value},
		policy.Record{Value: []byte("{\n \"to\": \"M\\u00fcller\"}")},
		policy.Record{Value: []byte{0, 0, 0, 0, 99, 1}},
		policy.Record{Key: []byte{0, 0, 1, 0xa2, 0xfa, 0x8e, 0xeb, 0}, Value: []byte("\ufeff{}")})
	withRegistry := at + " --schema-registry " + registry.URL()

	wantOutput(t, "", "show"+withRegistry, 0,
		`key      (Avro, schema 1) "k"`, "value    (Avro, schema 2) "+shownOrderJSON+"\n",
		`value    {"to":"Müller"}`, `value    "\ufeff{}"`, "key      (hex) 000001a2fa8eeb00",
		"(schema 99, not decoded: ", "does not have the schema) (hex) 000000006301\n")
	wantOutput(t, "", "show"+at, 0, "(schema 2, not decoded: no schema registry is configured (add --schema-registry URL",
		fmt.Sprintf("(hex) %x\n", value))
	wantOutput(t, "", "show -o json"+withRegistry, 0,
		`"key_base64":"AAAAAAECaw=="`, `"key_format":"avro","key_schema_id":1,"key_json":"k"`,
		`"value_format":"avro","value_schema_id":2,"value_json":{"id":9007199254740993,`,
		`"key_format":"null","value_format":"json","headers"`,
		`"value_format":"binary","value_schema_id":99,"value_error":"the schema registry`)
}

func TestRegistryOfThePropertiesFile(t *testing.T) {
	t.Parallel()
	registry := registrytest.Start(t, srfake.WithAuth("Basic dXNlcjpodW50ZXIy")) // user:hunter2
	broker := brokerWithPayloads(t, policy.Record{Value: registry.AddAvro(shownOrderSchema).Encode(shownOrder)})
	withFile := func(lines string) string {
		return " --command-config " + clitest.ConfigFile(t, "bootstrap.servers="+broker+"\nschema.registry.url="+lines)
	}

	wantOutput(t, "", "show"+withFile(registry.URL()+"\nbasic.auth.user.info=user:hunter2"), 0, shownOrderJSON)

	broken := withFile(registry.URL() + "\nbasic.auth.user.info=hunter2\\u")
	wantOutput(t, "", "show"+broken, 0, "not decoded: ", ":3:1: basic.auth.user.info")
	wantOutput(t, "", "redrive --topic dlq.orders --dry-run"+broken, 0, "Would replay 1 ")

	withPassword := " --bootstrap " + broker + " --schema-registry " +
		strings.Replace(registry.URL(), "//", "//user:hunter2@", 1)
	for _, result := range []clitest.Result{
		wantOutput(t, "", "show"+broken, 0),
		wantOutput(t, "", "show"+withPassword, 0, shownOrderJSON),
		wantOutput(t, "", "inspect"+withPassword, 0, "--schema-registry "+registry.URL()+" "),
		wantOutput(t, "", "show --bootstrap "+broker+" --schema-registry user:hunter2@host", 2, "must be like https://"),
	} {
		if strings.Contains(result.Out+result.Err, "hunter2") {
			t.Errorf("the output has the password: %+v", result)
		}
	}
}

func TestShowValueOnly(t *testing.T) {
	t.Parallel()
	registry := registrytest.Start(t)
	long := strings.Repeat("a\x1b", serde.MaxPrintedBytes)
	records := []policy.Record{
		{Value: registry.AddAvro(shownOrderSchema).Encode(shownOrder)}, {Value: []byte(long)}, {Value: []byte{0xff}}, {},
	}
	at := " --topic dlq.orders --schema-registry " + registry.URL() + " --bootstrap " + brokerWithPayloads(t, records...)
	decoder := serde.NewDecoder(serde.Registry{URLs: []string{registry.URL()}})

	for i, want := range []string{"{\n  \"id\": 9007199254740993,\n  \"to\": \"Müller <b>\\u202e\\u009b\"\n}\n",
		long + "\n"} {
		result := wantOutput(t, "", fmt.Sprint("show --value-only --filter offset=", i, at), 0, want)
		edited, err := decoder.Edit(t.Context(), records[i].Value, []byte(result.Out))
		if !bytes.Equal(edited, records[i].Value) {
			t.Errorf("the output for offset %d is encoded as %.99x, %v; want the original", i, edited, err)
		}
	}

	wantOutput(t, "", "show --value-only"+at, 1, "several dead letters match")
	wantOutput(t, "", "show --value-only --filter offset=2"+at, 1, "could not be decoded")
	wantOutput(t, "", "show --value-only --filter offset=3"+at, 1, "has no value")
	wantOutput(t, "", "show --value-only --filter offset=9"+at, 1, "match")
	wantOutput(t, "", "show --value-only -o json"+at, 2, "cannot be used together")

	wantOutput(t, "", "discard --filter offset.in=1,2,3"+at, 0, "Discarded 3 ")
	wantOutput(t, "", "show --value-only"+at, 0, "9007199254740993", "the open one, at dlq.orders/0/0")
}

func TestValuesAreSafeForATerminal(t *testing.T) {
	t.Parallel()
	text := serde.Decoded{Format: serde.FormatText, Text: []byte("one\n\x1b[2J")}
	if got, want := formatWholeValue(text, true), "one\n\"\\x1b[2J\"\n"; got != want {
		t.Errorf("text on a terminal: got %q; want %q", got, want)
	}
}

func TestPrintedCutIsNoWholeValue(t *testing.T) {
	t.Parallel()
	var decoder *serde.Decoder
	original := bytes.Repeat([]byte("a"), 2*serde.MaxPrintedBytes)
	printed := formatDecoded(original, decoder.Decode(t.Context(), original))
	if _, err := decoder.Edit(t.Context(), original, []byte(printed)); err == nil {
		t.Errorf("Edit accepts the text that ends with %q; want an error", printed[len(printed)-40:])
	}
}

func TestStatusNamesTheEditor(t *testing.T) {
	t.Parallel()
	l := &redrive.Letter{ReturnedTo: "orders", ReplayedBy: "ann", Edited: true, EditedBy: "ann"}
	if got, want := describeStatus(l), "replayed to orders by ann, with a value edited by ann"; got != want {
		t.Errorf("got %q; want %q", got, want)
	}
}
