package plugins

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

// sandboxStockPlugin returns a stock plugin that writes only to the embedded broker and to a directory. All else in its
// settings stays.
func sandboxStockPlugin(p config.Policy, b *broker, dir string) (config.Policy, error) {
	var settings map[string]any
	if len(p.Config) > 0 {
		if err := json.Unmarshal(p.Config, &settings); err != nil {
			return p, err
		}
	}
	if settings == nil {
		settings = map[string]any{}
	}

	switch p.Origin() {
	case "audit":
		settings["sinks"] = []any{map[string]any{"type": "file", "path": filepath.Join(dir, "audit.jsonl")}}
	case "dlq":
		cluster := map[string]any{"bootstrap": []string{b.address()}}
		if b.saslUser() != "" {
			file := filepath.Join(dir, "password")
			if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
				return p, err
			}
			cluster["sasl"] = map[string]any{"mechanism": "PLAIN", "username": b.saslUser(), "password_file": file}
		}

		settings["cluster"] = cluster
		settings["source"] = cluster
		others, _ := settings["clusters"].(map[string]any)
		for name := range others {
			others[name] = cluster
		}

		settings["create"] = map[string]any{}
		delete(settings, "reasons") // the proxy on this machine may have its port
		if len(p.Plugin.Args) > 0 {
			p.Plugin.Args = []string{"-state", dir}
		}
	}

	text, err := json.Marshal(settings)
	p.SetConfig(text)
	return p, err
}
