package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestNumberedUpstreams(t *testing.T) {
	for variables, want := range map[string]string{
		"=a:1":                       "[a:1]",
		"=KAFKA _1=a:1":              "[a:1]",
		"=KAFKA _10=b:1 _9=a:1 _11=": "[b:1]",
	} {
		var environ []string
		for v := range strings.FieldsSeq(variables) {
			environ = append(environ, "ACKPROXY_UPSTREAM_BOOTSTRAP"+v)
		}
		c, report := Load(Sources{Environ: environ})
		if got := fmt.Sprint(c.Upstream.Bootstrap); got != want || len(report.Problems)+len(report.Warnings) > 0 {
			t.Errorf("%s: got %s, %+v; want %s", variables, got, report, want)
		}
	}
}
