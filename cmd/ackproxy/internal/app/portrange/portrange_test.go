package portrange

import (
	"fmt"
	"net"
	"strings"
	"testing"
)

func TestSet(t *testing.T) {
	for text, want := range map[string]string{
		"1-65535": "1-65535",
		"7 - 7":   "7-7",
		"7":       "",
		"0-9":     "",
		"9-8":     "",
		"1-65536": "",
		"-1-5":    "",
		"a-b":     "",
		"":        "",
	} {
		var r Range
		if err := r.Set(text); (err == nil) != (want != "") || r.String() != want {
			t.Errorf("Set(%q): got %q, %v; want %q", text, &r, err, want)
		}
	}
}

func TestNoFreePort(t *testing.T) {
	var r Range
	taken, err := r.Listen()
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	if err := r.Set(fmt.Sprintf("%d-%[1]d", taken.Addr().(*net.TCPAddr).Port)); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Listen(); err == nil || !strings.Contains(err.Error(), "name a wider range") {
		t.Errorf("Listen: got %v, want advice to name a wider range", err)
	}
}
