package registry

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// Values that confluent-kafka has written, with schema references, decimals and nested messages, are shown as JSON.
// After an edit, its deserializers read the new fields, and find all others unchanged.
func TestValuesOfRealSerializers(t *testing.T) {
	testenv.Needs(t, "Apicurio and Python")
	t.Parallel()
	server, err := Start(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(server.Logs(40))
		}
		server.Stop()
	})

	const start = `{"id":9007199254740993,"customer":{"id":"cus_1019","address":{"city":"Köln"}},`
	for format, want := range map[serde.Format]string{
		serde.FormatAvro: start + `"payment":{"Refund":{"cents":5}},"total":"12.50","at":"2026-01-15T09:30:00.25Z",` +
			`"due":"2026-02-01","items":{"pen":2,"ink":1}}`,
		serde.FormatProtobuf: start + `"refund":{"cents":5},"total":"12.50","at":"2026-01-15T09:30:00.25Z",` +
			`"due":{"year":2026,"month":2,"day":1},"items":{"pen":2}}`,
		serde.FormatJSONSchema: start + `"total":12.5}`,
	} {
		t.Run(string(format), func(t *testing.T) { checkFormat(t, server, format, want) })
	}
}

func checkFormat(t *testing.T, server *Server, format serde.Format, wantText string) {
	original, err := server.WriteOrder(t.Context(), format)
	if err != nil {
		t.Fatal(err)
	}

	decoder := serde.NewDecoder(serde.Registry{URLs: []string{server.URL}})
	decoded := decoder.Decode(t.Context(), original)
	if text := strings.ReplaceAll(string(decoded.Text), " ", ""); decoded.Format != format || text != wantText {
		t.Fatalf("the order is shown as %s %s, %v\nwant %s", decoded.Format, text, decoded.Err, wantText)
	}

	shown := string(decoded.Indented())
	_, err = decoder.Edit(t.Context(), original, []byte(strings.Replace(shown, "city", "town", 1)))
	if err == nil || !strings.Contains(err.Error(), "customer.address.town") {
		t.Errorf("an unknown field in a referenced schema gives the error %v; want one with its path", err)
	}

	correction := strings.NewReplacer("Köln", "Düsseldorf", "12.5", "-1234.7")
	edited, err := decoder.Edit(t.Context(), original, []byte(correction.Replace(shown)))
	if err != nil {
		t.Fatal(err)
	}

	before, err := server.ReadOrder(t.Context(), format, original)
	if err != nil {
		t.Fatal(err)
	}
	after, err := server.ReadOrder(t.Context(), format, edited)
	if err != nil {
		t.Fatal(err)
	}

	t.Log(after)
	if want := correction.Replace(before); after != want || after == before {
		t.Errorf("the deserializer reads %s\nwant %s, which differs from the original", after, want)
	}
}
