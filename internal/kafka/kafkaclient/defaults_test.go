package kafkaclient

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
)

func TestInheritance(t *testing.T) {
	shared, own := &SASL{Username: "shared"}, &SASL{Username: "own"}
	full := &TLS{CA: "ca", Cert: "cert", Key: "key"}
	up := &Upstream{Bootstrap: []string{"localhost:1"}}
	SetDefaults(up, []Defaults{{Bootstrap: up.Bootstrap, TLS: full, SASL: shared}})

	for name, c := range map[string]struct{ block, want Cluster }{
		"empty":           {Cluster{}, Cluster{TLS: full, SASL: shared}},
		"same address":    {Cluster{Bootstrap: []string{"b:1", "127.0.0.1:1"}}, Cluster{TLS: full, SASL: shared}},
		"another port":    {Cluster{Bootstrap: []string{"localhost:2"}}, Cluster{}},
		"own SASL":        {Cluster{SASL: own}, Cluster{TLS: &TLS{CA: "ca"}, SASL: own}},
		"own certificate": {Cluster{TLS: &TLS{Cert: "c", Key: "k"}}, Cluster{TLS: &TLS{CA: "ca", Cert: "c", Key: "k"}}},
		"own CA": {
			Cluster{TLS: &TLS{CA: "mine"}},
			Cluster{TLS: &TLS{CA: "mine", Cert: "cert", Key: "key"}, SASL: shared},
		},
	} {
		got := c.block.Resolve(up)
		if got.SASL != c.want.SASL || !reflect.DeepEqual(got.TLS, c.want.TLS) {
			t.Errorf("%s: %+v and %+v, want %+v and %+v", name, got.TLS, got.SASL, c.want.TLS, c.want.SASL)
		}
	}
}

func TestPasswordInPropertiesRotates(t *testing.T) {
	const text = "bootstrap.servers=a:1\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=u\nsasl.password="
	path := filepath.Join(t.TempDir(), "client.properties")
	file, _, _ := clientprops.Parse(path, []byte(text+"first"), clientprops.Overrides{})
	current := newPropertiesPasswordSource(file)
	for _, step := range []struct{ content, want string }{
		{"", "first"},
		{text + "second", "second"},
		{text, "second"},
		{text + "foreign\nbootstrap.servers=b:1", "second"},
	} {
		if err := os.WriteFile(path, []byte(step.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := current(t.Context()); err != nil || got.Pass != step.want {
			t.Errorf("with %q: %q, %v, want %q", step.content, got.Pass, err, step.want)
		}
	}
}
