// Package clientprops reads the connection settings in a Kafka client's properties file, with the keys of Java or of
// librdkafka. It ignores all other keys. No message contains a value that could be a secret. Start with Parse and File.
// ParseRegistry reads the settings of a schema registry.
package clientprops

import (
	"regexp"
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

// Overrides says which settings the YAML configuration has. The file's keys for them are not read, so they cannot be
// errors.
type Overrides struct {
	SASL, CA, Certificate, ServerName bool

	AreImpossible bool // the command reads no YAML configuration, so no hint may advise one
}

// Parse reads the content of the file at path. It opens no trust store or key store. The File is usable only without
// errors.
func Parse(path string, data []byte, overrides Overrides) (file *File, mistakes, warnings []*settings.Mistake) {
	r := newReader(path, data, overrides)
	file = &File{Path: path}
	if len(r.mistakes) > 0 {
		return file, r.mistakes, nil
	}
	if len(r.properties) == 0 && !namesRegistry(data) {
		r.addWarning("", "the file has no connection settings",
			"write keys such as bootstrap.servers and security.protocol, without a prefix")
	}

	file.Bootstrap, file.BootstrapLine = r.readBootstrapServers()
	r.bootstrap = file.Bootstrap
	usesTLS, usesSASL := r.readSecurityProtocol()
	if usesTLS {
		file.TLS = r.readTLS()
	}
	if usesSASL && overrides.SASL {
		r.addWarning(keyProtocol, "the file's SASL settings are not used, because kafka_client.sasl overrides them",
			"to authenticate as the file's user, leave out that setting or its configuration file")
	} else if usesSASL {
		file.SASL = r.readSASL()
	}

	return file, r.mistakes, r.warnings
}

// Bootstrap returns only the brokers in the content of a file.
func Bootstrap(data []byte) []string {
	addresses, _ := newReader("", data, Overrides{}).readBootstrapServers()
	return addresses
}

type reader struct {
	path               string
	overrides          Overrides
	keys               *regexp.Regexp // the keys that are read; all others are ignored
	properties         map[string]property
	bootstrap          []string
	mistakes, warnings []*settings.Mistake
}

func newReader(path string, data []byte, overrides Overrides) *reader {
	r := &reader{path: path, overrides: overrides, keys: connectionKey, properties: map[string]property{}}
	r.parseProperties(data)
	return r
}

func (r *reader) newErrorAtKey(key, problem, hint string) *settings.Mistake {
	m := new(settings.Mistake)
	m.Key = key
	m.Problem = problem
	m.Hint = hint
	m.Line = r.properties[key].line
	m.Column = 1
	return m
}

// addError keeps only the first error of a key, because later ones follow from it.
func (r *reader) addError(key, problem, hint string) {
	if !slices.ContainsFunc(r.mistakes, func(m *settings.Mistake) bool { return m.Key == key }) {
		r.mistakes = append(r.mistakes, r.newErrorAtKey(key, problem, hint))
	}
}

func (r *reader) addWarning(key, problem, hint string) {
	r.warnings = append(r.warnings, r.newErrorAtKey(key, problem, hint))
}

// orYAML returns a hint that any command can follow, with an alternative for the commands that read a configuration.
func (r *reader) orYAML(hint, yamlHint string) string {
	if r.overrides.AreImpossible {
		return hint
	}
	return hint + ", or " + yamlHint
}

func (r *reader) placeOf(key string) Place { return Place{Property: key, Line: r.properties[key].line} }

// propertyValue returns the value of a key. Without config.providers, Kafka takes ${...} for ordinary text.
func (r *reader) propertyValue(key string) string {
	value := r.properties[key].value
	if r.properties["config.providers"].value != "" && strings.Contains(value, "${") {
		r.addError(key, "uses a config provider, which ackproxy does not support",
			r.orYAML("write the value itself", r.yamlForMechanism()))
	}
	return value
}

// firstKeyWithValue returns the first of some keys that has a value, or "".
func (r *reader) firstKeyWithValue(keys ...string) string {
	for _, key := range keys {
		if r.properties[key].value != "" {
			return key
		}
	}
	return ""
}

// readBootstrapServers drops schemes such as SASL_SSL://, because security.protocol decides.
func (r *reader) readBootstrapServers() (addresses []string, line int) {
	key := r.firstKeyWithValue("bootstrap.servers", "metadata.broker.list")
	if key == "" {
		return nil, 0
	}

	list := settings.SplitBrokers(r.propertyValue(key))
	for i, address := range list {
		if !strings.Contains(address, ":") {
			list[i] += ":9092" // librdkafka's default
		}
	}

	brokers, err := settings.ParseBrokers(list...)
	if err != nil {
		r.addError(key, "is not a list of brokers", "write HOST:PORT,HOST:PORT, without quotes")
	}

	// Text from the next line can pass for host names. The brokers before it still serve.
	if printable, isJoined := cutJoinedText(r.propertyValue(key), joinedSettingOrComment); isJoined && err == nil {
		brokers = brokers[:len(settings.SplitBrokers(strings.TrimRight(printable, "=")))-1]
		if len(brokers) == 0 {
			r.addError(key, joinedProblem(printable), joinedHint)
		} else {
			r.addWarning(key, joinedProblem(printable), joinedHint)
		}
	}

	for _, broker := range brokers {
		addresses = append(addresses, broker.Addr())
	}
	return addresses, r.properties[key].line
}

const keyProtocol = "security.protocol"

func (r *reader) readSecurityProtocol() (usesTLS, usesSASL bool) {
	switch strings.ToUpper(r.propertyValue(keyProtocol)) {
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
		if key := r.firstKeyWithValue(keyJAAS, "sasl.username", keyMethod, "ssl.truststore.location",
			"ssl.ca.location", "ssl.keystore.location"); key != "" {
			r.addWarning(key, "has no effect, because security.protocol is missing",
				"add security.protocol=SASL_SSL, SSL or SASL_PLAINTEXT")
		}
	default:
		r.addError(keyProtocol, "is not a security protocol",
			"write PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL, without quotes or a comment")
	}

	return false, false
}

func (r *reader) warnOfUnusedSASL(protocol string) {
	if key := r.firstKeyWithValue(keyJAAS, "sasl.username", keyMethod); key != "" {
		r.addWarning(key, "has no effect, because security.protocol is "+protocol,
			"to authenticate with it, write security.protocol=SASL_"+protocol)
	}
}
