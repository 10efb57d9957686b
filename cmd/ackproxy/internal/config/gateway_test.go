package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestGatewaySettings(t *testing.T) {
	for listen, want := range map[string]string{
		"mode: sni":                     "needs a domain",
		"mode: sni, sni: {domain: a.b}": "needs TLS",
		"mode: sni, tls: {cert: a, key: b, optional: true}":              "send no server name",
		"mode: sni, advertise: gate":                                     "listen.advertise: has no effect",
		"sni: {domain: a.b}":                                             "write listen.mode: sni",
		"sni: {domain: '*.Kafka.Example.com.'}":                          "{kafka.example.com 0}",
		"sni: {domain: 'a.b:443'}":                                       "is not a domain",
		"sni: {domain: 192.0.2.1}":                                       "is not a domain",
		"proxy_protocol: {trusted_networks: 10.1.2.3/8}":                 "[10.0.0.0/8]",
		"proxy_protocol: {trusted_networks: ['::1', '::ffff:10.0.0.1']}": "[::1/128 10.0.0.1/32]",
		"proxy_protocol: {trusted_networks: [lb.example]}":               "is not a network",
		"proxy_protocol: {trusted_networks: [0.0.0.0/0]}":                "can claim any address",
		"limits: {max_connections: -1}":                                  "out of range",
	} {
		c, r := load(t, "listen: {"+listen+"}", Sources{})
		if got := fmt.Sprint(c.Listen.SNI, c.Listen.ProxyProtocol.Prefixes(), lines(r.Problems),
			lines(r.Warnings)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q in it", listen, got, want)
		}
	}

	c, r := Load(Sources{
		Environ: []string{"ACKPROXY_LISTEN_PROXY_PROTOCOL_TRUSTED_NETWORKS=10.0.0.0/8, ::1",
			"ACKPROXY_LISTEN_LIMITS_MAX_CONNECTIONS=7"},
	})
	if got := fmt.Sprint(c.Listen.ProxyProtocol.Prefixes(), c.Listen.Limits.Total,
		r.Problems); got != "[10.0.0.0/8 ::1/128] 7 []" {
		t.Errorf("PROXY prefixes, connection limit and problems: got %s, want [10.0.0.0/8 ::1/128] 7 []", got)
	}
}
