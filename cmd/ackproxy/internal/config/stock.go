package config

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"errors"
	"os"
	"time"
)

// StockSettings is the configuration that a stock plugin gets. It has all of the proxy's, so that the same code can
// assemble a policy in either process.
type StockSettings struct {
	Name  string // the policy to run
	Dir   string // the directory that relative paths start from
	Proxy Config

	// ProxyStartedAt tells a restart of the plugin from a restart of the proxy.
	ProxyStartedAt time.Time
}

// encodeStockSettings returns gob inside a JSON string. The protocol wants JSON, but the types of settings read JSON as
// what a user has written, and not as their own values.
func (c *Config) encodeStockSettings(name string) []byte {
	s := StockSettings{Name: name, Proxy: *c, ProxyStartedAt: time.Now()}
	s.Dir, _ = os.Getwd()     // without one, no relative path works in the proxy either
	s.Proxy.Audit.Sinks = nil // they may be writers of this process
	var encoded bytes.Buffer
	_ = gob.NewEncoder(&encoded).Encode(s) // if that fails, so does ReadStockSettings
	text, _ := json.Marshal(encoded.Bytes())
	return text
}

// ReadStockSettings reads what the proxy has sent to a stock plugin.
func ReadStockSettings(sent []byte) (s StockSettings, err error) {
	var encoded []byte
	if json.Unmarshal(sent, &encoded) != nil {
		return s, errors.New("write plugin: {stock: NAME}, without a path")
	}
	if err := gob.NewDecoder(bytes.NewReader(encoded)).Decode(&s); err != nil {
		return s, err
	}
	err = s.Proxy.ParsePolicies() // only their JSON was sent
	return s, err
}
