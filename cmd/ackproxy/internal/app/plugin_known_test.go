package app

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/plugin/host"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestListenersWaitForAnUnknownPlugin(t *testing.T) {
	dir, p := t.TempDir(), config.Policy{Name: "../p", Config: []byte("{}")}
	first := readSavedPluginRoles(dir, p)
	if first.found || filepath.Dir(first.path) != filepath.Join(dir, "plugins-v1") {
		t.Fatalf("got %+v, want an unknown plugin with a path in plugins-v1", first)
	}

	os.Mkdir(filepath.Dir(first.path), 0o700)
	for text, known := range map[string]bool{
		`{"settings_sha256":"%s","decides":true}`:        true,
		`{"settings_sha256":"%s","maps_endpoints":true}`: false,
		`{"settings_sha256":"0%s","decides":true}`:       false,
		`{"settings_sha256":"%s","dec`:                   false,
	} {
		os.WriteFile(first.path, fmt.Appendf(nil, text, first.Settings), 0o600)
		if readSavedPluginRoles(dir, p).found != known {
			t.Errorf("%s: want %v", text, known)
		}
	}
}

// The program of this plugin never gets as far as its handshake.
func TestKnownPluginDelaysOnlyDeliveries(t *testing.T) {
	dir, script := t.TempDir(), []byte("#!/bin/sh\nread line\n")
	os.Chmod(dir, 0o700)
	testkit.WriteProgram(t, dir+"/p", script)
	p := config.Policy{
		Name:   "p",
		Plugin: config.Plugin{Path: dir + "/p", SHA256: fmt.Sprintf("%x", sha256.Sum256(script))},
	}

	known := readSavedPluginRoles(dir, p)
	os.Mkdir(filepath.Dir(known.path), 0o700)
	os.WriteFile(known.path, fmt.Appendf(nil, `{"settings_sha256":%q,"decides":true}`, known.Settings), 0o600)
	a := &App{log: zerolog.Nop()}
	a.config.State.Dir = dir
	defer a.closePolicies()

	l, err := a.launchPlugin(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	if o, err := l.resolveRoles(t.Context()); err != nil || !o.pauses.Pauses() || o.endpointPolicy != nil {
		t.Errorf("got %+v, %v; want a policy that pauses and maps no endpoints", o, err)
	}
}

func TestWriterOfDeadLettersFailsClosedBeforeItRuns(t *testing.T) {
	dir, p := t.TempDir(), config.Policy{Name: "p", Config: []byte("{}")}
	if got := ExpectedOnFailure(dir, p); got != config.OnFailureForward {
		t.Errorf("an unknown plugin: got %s, want forward", got)
	}

	known := readSavedPluginRoles(dir, p)
	known.WritesDeadLetters = true
	if err := known.save(); err != nil {
		t.Fatal(err)
	}

	p.Config = []byte(`{"upgraded": true}`)
	plugin := &launchedPlugin{Plugin: launchSilentPlugin(t), config: p, known: readSavedPluginRoles(dir, p)}
	if got := plugin.onFailure(); got != config.OnFailureRespond || !plugin.shouldPauseDeliveries() {
		t.Errorf("a writer with new settings that does not start: got %s, want respond and a pause", got)
	}

	plugin.config.OnFailure = config.OnFailureForward
	if got := plugin.onFailure(); got != config.OnFailureForward {
		t.Errorf("with on_failure: got %s, want forward", got)
	}
}

func launchSilentPlugin(t *testing.T) *host.Plugin {
	dir, script := t.TempDir(), []byte("#!/bin/sh\nread line\n")
	os.Chmod(dir, 0o700)
	testkit.WriteProgram(t, dir+"/p", script)

	spec := host.Spec{Name: "p", Path: dir + "/p", SHA256: fmt.Sprintf("%x", sha256.Sum256(script))}
	plugin, err := host.Launch(spec, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { plugin.Close() })
	return plugin
}
