package explain

import (
	"encoding/binary"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestSearchOrdinaryRecords(t *testing.T) {
	const high, low = "80f198ee56343ba8", "04fe8b2a57d3eff7"
	broker := clitest.Cluster(t, kfake.SeedTopics(1, "orders"))
	client, _ := kgo.NewClient(kgo.SeedBrokers(broker), kgo.DefaultProduceTopic("orders"))
	defer client.Close()

	header := func(name, value string) *kgo.Record {
		return &kgo.Record{Headers: []kgo.RecordHeader{{Key: name, Value: []byte(value)}}}
	}

	err := client.ProduceSync(t.Context(),
		&kgo.Record{Key: []byte("\x00\x00\x00\x00\x07\x14order-4711")},
		&kgo.Record{Key: binary.BigEndian.AppendUint64(nil, 4711)},
		&kgo.Record{Key: binary.AppendVarint([]byte{0, 0, 0, 0, 7}, 4711)},
		&kgo.Record{Key: []byte("\x1b[2J\u202e"), Value: []byte(`{"id":"order-4711"}`)},
		header("order", "order-4711"),
		header("b3", high+low+"-e457b5a2e4d86bd1-1"),
		header("x-b3-traceid", high+low),
		header("X-B3-TraceId", `"`+low+`"`),
		header("uber-trace-id", low[1:]+":e457b5a2e4d86bd1:0:1"),
		header("b3", "1111111111111111"+low+"-e457b5a2e4d86bd1"),
		header("b3", strings.Repeat("2", 32)+"-"+low),
		header("b3", "0"),
		&kgo.Record{Value: []byte(`{"name":"M\u00fcller"}`), Headers: []kgo.RecordHeader{
			{
				Key:   "ackproxy.dlq.id",
				Value: []byte("billing/AAAAAAAAAAAAAAAAAAAAAA/0/3"),
			}, {Key: "ackproxy.dlq.hops", Value: []byte("1")}}},
	).FirstErr()
	if err != nil {
		t.Fatal(err)
	}

	found := regexp.MustCompile(`(?m)^Found orders/0/(\d+),`)
	for _, one := range []struct{ args, offsets, says string }{
		{"--contains order-4711", "0 3 4", `with the key "\x1b[2J\u202e"`},
		{"--contains 4711", "0 1 2 3 4", "(hex 0000000000001267)"},
		{"--contains 4711 --contains id", "3", ""},
		{"--key-hex 0x0000000000001267", "1", ""},
		{"--key order-4711", "", "4 of their keys are binary"},
		{"--key order-4711", "", "With --contains instead, 3 would match"},
		{"--key-hex 126", "", "two hex digits"},
		{"--contains Müller", "12", "The original was offset 3 of partition 0"},
		{"--key a --key b", "", "only one"},
		{"--contains=", "", "empty"},
		{"--trace " + high + low, "5 6 7 8", "with no key"},
		{"--trace " + high + low + "-e457b5a2e4d86bd1-1", "5 6 7 8", ""},
		{"--trace " + low, "5 6 7 8 9", ""},
	} {
		r := clitest.RunWithStdin("", strings.Fields("explain orders - --upstream "+broker+" "+one.args)...)
		var offsets []string
		for _, match := range found.FindAllStringSubmatch(r.Out, -1) {
			offsets = append(offsets, match[1])
		}
		all := r.Out + r.Err
		if strings.Join(offsets, " ") != one.offsets || !strings.Contains(all, one.says) ||
			strings.ContainsAny(all, "\x1b\u202e\x00") || strings.Contains(all, "further back") {
			t.Errorf("%s: offsets %v, want %s\n%s", one.args, offsets, one.offsets, all)
		}
	}

	r := clitest.RunWithStdin("", "explain", "orders", "-", "--upstream", broker, "--key-hex",
		"0000000000001267", "-o", "json")
	if !strings.Contains(r.Out, `"key_hex":"0000000000001267"`) {
		t.Errorf("got %+v, want the record with the binary key", r)
	}
}
