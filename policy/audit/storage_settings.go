package audit

import (
	"crypto/ed25519"
	"errors"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditdigest"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// Rotate says when a file sink starts a new file, and how long it keeps the old ones.
type Rotate struct {
	MaxBytes int64         `yaml:"max_bytes" default:"100MiB" help:"start a new file at this size; 0: never"`
	Every    time.Duration `yaml:"every" default:"1d" help:"start a new file with the first event of each such period, in UTC; 0s: never"`
	MaxAge   time.Duration `yaml:"max_age" default:"0s" help:"remove old files after this time, rounded up to whole days; 0s keeps them"`
	MaxFiles int           `yaml:"max_files" default:"0" min:"0" help:"keep at most this many old files; 0 keeps all"`
	Compress string        `yaml:"compress" default:"zstd" one:"zstd,gzip,none" help:"how old files are compressed; the newest stays uncompressed, for log shippers"`
	MaxTotal int64         `yaml:"max_total" default:"0" help:"delete the oldest files to keep the total size below this limit, which must be at least 1MiB; each file is then limited to an eighth of the total; 0 keeps all files"`
}

// The values of Journal.Intents.
const (
	IntentsBestEffort = "best_effort"
	IntentsRequired   = "required"
	IntentsOff        = "off"
)

// Journal has the settings of the journal. Zero values mean the defaults.
type Journal struct {
	MaxBytes int64  `yaml:"max_bytes" default:"32MiB" min:"1MiB" help:"size of the journal in state.dir: a quarter for write-ahead entries (intents), the rest for the backlogs of the sinks"`
	Intents  string `yaml:"intents" default:"best_effort" one:"best_effort,required,off" help:"write each acknowledgement to the journal before forwarding it, so that it is logged even after a crash; if the write fails, best_effort forwards the acknowledgement and required withholds it"`
}

// Digest has the settings for digests. The zero value writes none.
type Digest struct {
	Every   time.Duration `yaml:"every" default:"1m" help:"longest time until an audit event is covered by a digest, for ackproxy audit verify; 0s writes no digests"`
	KeyFile string        `yaml:"key_file" expand:"path" help:"PEM file with an Ed25519 private key that signs the digests; it is read at the start"`
}

// Check returns an error, a *policy.ConfigError, if the key cannot be used.
func (d Digest) Check() error {
	if _, err := d.loadSigningKey(); err != nil {
		return settings.PrefixErrorKey("key_file",
			settings.InvalidValuef("create a key with openssl genpkey -algorithm ed25519, or remove the setting", "%v",
				err))
	}
	return nil
}

func (d Digest) loadSigningKey() (ed25519.PrivateKey, error) {
	switch {
	case d.KeyFile == "":
		return nil, nil
	case d.Every <= 0:
		return nil, errors.New("there are no digests to sign, because audit.digest.every is 0s")
	}
	return auditdigest.ReadPrivateKey(d.KeyFile)
}
