package kafkaclient

import "testing"

func TestAddressOfTheUpstreamHasItsTLS(t *testing.T) {
	t.Parallel()
	up := &Upstream{Bootstrap: []string{"kafka:9092"}, TLS: &TLS{CA: "ca", Cert: "c", Key: "k", ServerName: "n"}}
	if c := (Cluster{Bootstrap: []string{"kafka:9092"}}).Resolve(up); c.TLS == nil ||
		*c.TLS != (TLS{CA: "ca", ServerName: "n"}) {
		t.Errorf("want the trust of the upstream without its certificate: %+v", c.TLS)
	}
	own := Cluster{TLS: &TLS{Cert: "own", Key: "own"}}.Resolve(up)
	if *own.TLS != (TLS{CA: "ca", Cert: "own", Key: "own", ServerName: "n"}) {
		t.Errorf("with a certificate of its own: got %+v, want the trust of the upstream too", own.TLS)
	}
	if c := (Cluster{Bootstrap: []string{"kafka:9094"}}).Resolve(up); c.TLS != nil {
		t.Errorf("TLS of another address: got %+v, want nil", c.TLS)
	}
}
