package settings

import (
	"fmt"
	"strings"
	"testing"
)

func TestBrokers(t *testing.T) {
	for in, want := range map[string]string{
		" a:1, b:2 ,":               "[a:1 b:2] false",
		"a:1 [::1]:2\n":             "[a:1 [::1]:2] false",
		"PLAINTEXT://a:1/,b:2":      "[a:1 b:2] false",
		"INTERNAL://a:1":            "[a:1] false",
		"a:1,SASL_SSL://b:2":        "[a:1 b:2] true",
		"kafka+ssl://a:1":           "[a:1] true",
		"ssl://a:1,PLAINTEXT://b:2": "asks for TLS",
		"https://a:1":               "not the address of a broker",
		"SSL://a,[::1]":             "[a:9092 [::1]:9092] true",
		"9092":                      "has no host",
		"${KAFKA}:1":                "not allowed",
		" , ":                       "no broker",
	} {
		brokers, err := ParseBrokers(in)
		addrs, tls, mixed := Addrs(brokers)
		if got := fmt.Sprint(addrs, tls, err, mixed); !strings.Contains(got, want) {
			t.Errorf("ParseBrokers(%q): got %s, want %s", in, got, want)
		}
	}
}

func TestBrokersAsStrings(t *testing.T) {
	type cluster struct {
		Bootstrap []string `yaml:"bootstrap" brokers:"ok"`
	}
	c, m := ReadExpanded[cluster]([]byte("bootstrap: ${A}, c"), func(string) string { return "SSL://a:1,b:2" })
	if fmt.Sprint(c.Bootstrap) != "[SSL://a:1 b:2]" || len(m.All) != 1 || !m.Has("bootstrap[2]") {
		t.Errorf("got %v, %v, want [SSL://a:1 b:2] and one error at bootstrap[2]", c, m.Err())
	}
}

func TestAdminURL(t *testing.T) {
	for in, want := range map[string]string{
		"a:1": "http://a:1", " :1 ": "http://127.0.0.1:1", "http://a:1/": "http://a:1", "[::1]:1/": "http://[::1]:1",
		"https://a/proxy/?group=g#x": "https://a/proxy", "a": "", "ftp://a:1": "", "http://": "",
	} {
		if got, err := AdminURL(in); got != want || (err != nil) != (want == "") {
			t.Errorf("AdminURL(%q): got %q, %v, want %q", in, got, err, want)
		}
	}
}

func FuzzBrokers(f *testing.F) {
	f.Add("SASL_SSL://a:1, [::1]:2,")
	f.Fuzz(func(t *testing.T, in string) {
		brokers, _ := ParseBrokers(in)
		for _, h := range brokers {
			if host, err := SplitHostPort(h.Addr(), 1); err != nil || host == "" {
				t.Errorf("%q cannot be dialled: %v", h, err)
			}
		}
	})
}
