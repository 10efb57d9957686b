package config

import (
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// Setting is a setting that an environment variable or a flag can set.
type Setting struct {
	Path    string // "listen.broker_ports.base"
	Env     string // "ACKPROXY_LISTEN_BROKER_PORTS_BASE"
	Default string
}

// Prefix begins the name of every environment variable of ackproxy.
const Prefix = "ACKPROXY_"

// ValidatePrefix begins the variables that are no settings, but defaults for flags of "ackproxy validate".
const ValidatePrefix = Prefix + "VALIDATE_"

// Settings lists the settings that have an environment variable, in the order of the file.
func Settings() (all []Setting) {
	for _, k := range settings.Keys(Config{}) {
		if k.Plain {
			all = append(all, Setting{
				Path:    k.Name,
				Env:     Prefix + strings.ToUpper(strings.ReplaceAll(k.Name, ".", "_")),
				Default: k.Default,
			})
		}
	}
	return all
}
