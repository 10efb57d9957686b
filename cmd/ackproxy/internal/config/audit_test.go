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
			t.Errorf("case %v: got sinks %v and problems %v, want sinks and problem count %s",
				c, got.Audit.Sinks, r.Problems, c.want)
		}
	}
}

func TestStdoutUnsent(t *testing.T) {
	for _, c := range []struct {
		extra string
		flags []string
		want  string
	}{
		{"kafka:log", nil, "[kafka:log] true"},
		{"kafka:log", []string{"file:a"}, "[file:a kafka:log] true"},
		{"kafka:log", []string{"stdout"}, "[stdout kafka:log] false"},
		{"", nil, "[stdout] false"},
	} {
		got, r := Load(Sources{
			Environ: []string{"ACKPROXY_AUDIT_STDOUT=unsent", "ACKPROXY_AUDIT_EXTRA_SINK=" + c.extra},
			Audit:   c.flags,
		})
		if fmt.Sprint(got.Audit.Sinks, got.Audit.PrintsUnsent()) != c.want || r.Problems != nil {
			t.Errorf("case %v: got sinks %v, PrintsUnsent %v and problems %v, want %s and no problems",
				c, got.Audit.Sinks, got.Audit.PrintsUnsent(), r.Problems, c.want)
		}
	}
}

func TestAuditKeep(t *testing.T) {
	got, r := Load(Sources{Audit: []string{"file:a"}, AuditKeep: new("1GiB")})
	if rotate := got.Audit.Sinks[0].Rotate; r.Problems != nil || rotate.MaxTotal != 1<<30 || rotate.Compress != "zstd" {
		t.Errorf("rotation: got %+v, %v; want 1GiB with zstd", rotate, r.Problems)
	}
	for size, sink := range map[string]string{"1GiB": "stdout", "7d": "file:a", "10": "file:a", "": "file:a"} {
		if _, r := Load(Sources{Audit: []string{sink}, AuditKeep: &size}); len(r.Problems) != 1 {
			t.Errorf("%q with %s: got problems %v, want one", size, sink, r.Problems)
		}
	}
}
