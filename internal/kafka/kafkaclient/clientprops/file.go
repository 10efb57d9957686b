// Package clientprops reads the connection settings in a Kafka client's properties file, with the keys of Java or of librdkafka. It ignores all other keys. No message contains a value that could be a secret. Start with Parse and File.
package clientprops

import (
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// File has the connection settings of a properties file.
type File struct {
	Path          string
	Bootstrap     []string // host:port
	BootstrapLine int
	TLS           *TLS  // nil: plain text
	SASL          *SASL // nil: no SASL, or the configuration overrides it
}

// Overrides says which settings the YAML configuration has. The file's keys for them are not read, so they cannot be mistakes.
type Overrides struct{ SASL, CA, Certificate, ServerName bool }

// Parse reads the content of the file at path. It opens no trust store or key store. The File is usable only without mistakes.
func Parse(path string, data []byte, overrides Overrides) (file *File, mistakes, warnings []*settings.Mistake) {
	r := newReader(path, data, overrides)
	file = &File{Path: path}
	if len(r.mistakes) > 0 {
		return file, r.mistakes, nil
	}
	if len(r.properties) == 0 {
		r.warn("", "the file has no connection settings", "write keys such as bootstrap.servers and security.protocol, without a prefix")
	}
	file.Bootstrap, file.BootstrapLine = r.bootstrap()
	usesTLS, usesSASL := r.protocol()
	if usesTLS {
		file.TLS = r.tls()
	}
	if usesSASL && overrides.SASL {
		r.warn(keyProtocol, "the file's SASL settings are not used, because kafka_client.sasl overrides them", "")
	} else if usesSASL {
		file.SASL = r.sasl()
	}
	return file, r.mistakes, r.warnings
}

// Bootstrap returns only the brokers in the content of a file.
func Bootstrap(data []byte) []string {
	addresses, _ := newReader("", data, Overrides{}).bootstrap()
	return addresses
}

type reader struct {
	path               string
	overrides          Overrides
	properties         map[string]property
	mistakes, warnings []*settings.Mistake
}

func newReader(path string, data []byte, overrides Overrides) *reader {
	r := &reader{path: path, overrides: overrides, properties: map[string]property{}}
	r.parse(data)
	return r
}

func (r *reader) mistake(key, problem, hint string) *settings.Mistake {
	m := new(settings.Mistake)
	m.Key = key
	m.Problem = problem
	m.Hint = hint
	m.Line = r.properties[key].line
	m.Column = 1
	return m
}

// fail keeps only the first mistake of a key, because later ones follow from it.
func (r *reader) fail(key, problem, hint string) {
	if !slices.ContainsFunc(r.mistakes, func(m *settings.Mistake) bool { return m.Key == key }) {
		r.mistakes = append(r.mistakes, r.mistake(key, problem, hint))
	}
}

func (r *reader) warn(key, problem, hint string) {
	r.warnings = append(r.warnings, r.mistake(key, problem, hint))
}

// get returns the value of a key. Without config.providers, Kafka takes ${...} for ordinary text.
func (r *reader) get(key string) string {
	value := r.properties[key].value
	if r.properties["config.providers"].value != "" && strings.Contains(value, "${") {
		r.fail(key, "uses a config provider, which ackproxy does not support", "write the value itself, or "+passwordYAML)
	}
	return value
}

// firstSet returns the first of some keys that has a value, or "".
func (r *reader) firstSet(keys ...string) string {
	for _, key := range keys {
		if r.properties[key].value != "" {
			return key
		}
	}
	return ""
}

// bootstrap drops schemes such as SASL_SSL://, because security.protocol decides.
func (r *reader) bootstrap() (addresses []string, line int) {
	key := r.firstSet("bootstrap.servers", "metadata.broker.list")
	if key == "" {
		return nil, 0
	}
	list := settings.SplitBrokers(r.get(key))
	for i, address := range list {
		if !strings.Contains(address, ":") {
			list[i] += ":9092" // librdkafka's default
		}
	}
	brokers, err := settings.ParseBrokers(list...)
	if err != nil {
		r.fail(key, "is not a list of brokers", "write HOST:PORT,HOST:PORT")
	}
	for _, broker := range brokers {
		addresses = append(addresses, broker.Addr())
	}
	return addresses, r.properties[key].line
}

const keyProtocol = "security.protocol"

func (r *reader) protocol() (usesTLS, usesSASL bool) {
	switch strings.ToUpper(r.get(keyProtocol)) {
	case "SASL_SSL":
		return true, true
	case "SSL":
		r.warnOfUnusedSASL("SSL")
		return true, false
	case "SASL_PLAINTEXT":
		return false, true
	case "PLAINTEXT":
		r.warnOfUnusedSASL("PLAINTEXT")
	case "":
		if key := r.firstSet(keyJAAS, "sasl.username", "ssl.truststore.location", "ssl.ca.location", "ssl.keystore.location"); key != "" {
			r.warn(key, "has no effect, because security.protocol is missing", "add security.protocol=SASL_SSL, SSL or SASL_PLAINTEXT")
		}
	default:
		r.fail(keyProtocol, "is not a security protocol", "write PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, without quotes or a comment")
	}
	return false, false
}

func (r *reader) warnOfUnusedSASL(protocol string) {
	if key := r.firstSet(keyJAAS, "sasl.username"); key != "" {
		r.warn(key, "has no effect, because security.protocol is "+protocol, "to authenticate with it, write security.protocol=SASL_"+protocol)
	}
}
