package app

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

func TestListenersWaitForAnUnknownPlugin(t *testing.T) {
	dir, p := t.TempDir(), config.Policy{Name: "../p", Config: []byte("{}")}
	first := readKnownPlugin(dir, p)
	if first.found || filepath.Dir(first.path) != filepath.Join(dir, "plugins-v1") {
		t.Fatalf("%+v", first)
	}
	os.Mkdir(filepath.Dir(first.path), 0o700)
	for text, known := range map[string]bool{
		`{"settings_sha256":"%s","decides":true}`:        true,
		`{"settings_sha256":"%s","maps_endpoints":true}`: false,
		`{"settings_sha256":"0%s","decides":true}`:       false,
		`{"settings_sha256":"%s","dec`:                   false,
	} {
		os.WriteFile(first.path, fmt.Appendf(nil, text, first.Settings), 0o600)
		if readKnownPlugin(dir, p).found != known {
			t.Errorf("%s: want %v", text, known)
		}
	}
}
