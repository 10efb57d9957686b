package validate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

func TestValidateSNI(t *testing.T) {
	open := "bootstrap: " + clitest.Cluster(t)
	login := "bootstrap: " + clitest.Cluster(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "a", "b"))
	const pattern = ", host_pattern: 'kafka-{id}:9092'"
	for _, c := range []struct {
		name, upstream string
		online         bool
		want           string
	}{
		{"*.k.test", open, true, ""},
		{"*.k.test", open, false, "if the brokers require authentication"},
		{"*.k.test", login, true, "do not respond to Metadata without authentication"},
		{"*.k.test", login + pattern, true, ""},
		{"k.test", open + pattern, false, "is not for bootstrap.k.test, *.k.test"},
		{"bootstrap.k.test", open, true, "is not for broker-0.k.test"},
		{"bootstrap.k.test", "nodes: {100001: 'a:1'}", false, "is not for broker-100001.k.test,"},
	} {
		file := clitest.ConfigFile(t,
			fmt.Sprintf("listen: {mode: sni, bootstrap: ':9093', sni: {domain: k.test}, tls: {cert: %[1]s/tls.crt, key: %[1]s/tls.key}}\nupstream: {%s}\n",
				clitest.Keys(t, certgen.NewCA("test").Server([]string{c.name})), c.upstream))
		r := clitest.InProcess(t, "validate", "-c", file, fmt.Sprint("--online=", c.online))
		if !strings.Contains(r.Out, file+": ok") || (r.Err == "") != (c.want == "") ||
			!strings.Contains(r.Err, c.want) {
			t.Errorf("want ok and the warning of %+v, got\n%s%s", c, r.Out, r.Err)
		}
	}
}
