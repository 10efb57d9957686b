package config

import (
	"fmt"
	"testing"
)

func TestExtraSink(t *testing.T) {
	for _, c := range []struct{ extra, flag, want string }{
		{"kafka:log", "stdout", "[stdout kafka:log] 0"},
		{`{"type":"kafka","topic":"log","cluster":{},"create":{}}`, "file:a", "[file:a kafka:log] 0"},
		{"kafka:log", "kafka:log", "[kafka:log] 0"},
		{"kafka:log", "none", "[] 0"},
		{"none", "stdout", "[stdout] 0"},
		{"{type: kafka}", "stdout", "[stdout] 1"},
		{"{type: kafka, topic: log, cluster: {tls: {ca: /missing}}}", "stdout", "[stdout kafka:log] 1"},
	} {
		got, r := Load(Sources{Environ: []string{"ACKPROXY_AUDIT_EXTRA_SINK=" + c.extra}, Audit: []string{c.flag}})
		if fmt.Sprint(got.Audit.Sinks, len(r.Problems)) != c.want {
			t.Errorf("%v: %v %v", c, got.Audit.Sinks, r.Problems)
		}
	}
}
