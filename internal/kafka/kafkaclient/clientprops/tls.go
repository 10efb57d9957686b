package clientprops

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// TLS has the trust store, and the client certificate with its key.
type TLS struct {
	CA, Cert, Key Store
	OnlyTLS13     bool
}

// Store is a file with certificates or a key, or PEM text in the properties file. The zero value means none.
type Store struct {
	Path    string
	Secrets certs.Secrets

	Place // the key that names the store
}

const (
	trustYAML       = "write kafka_client: {tls: {ca: CA.pem}} in the YAML configuration"
	certificateYAML = "write kafka_client: {tls: {cert: CERT.pem, key: KEY.pem}} in the YAML configuration"
)

func (r *reader) readTLS() *TLS {
	r.checkTLSVerificationSettings()
	t := &TLS{OnlyTLS13: r.readOnlyTLS13Setting()}
	if !r.overrides.CA {
		t.CA = r.readTrustStore()
	}
	if !r.overrides.Certificate {
		t.Cert, t.Key = r.readKeyStore()
	}
	return t
}

// checkTLSVerificationSettings reports settings with which ackproxy would verify a broker differently than the file's
// own client does.
func (r *reader) checkTLSVerificationSettings() {
	const hostCheck, certificateCheck = "ssl.endpoint.identification.algorithm", "enable.ssl.certificate.verification"
	if algorithm, set := r.properties[hostCheck]; set && !strings.EqualFold(algorithm.value, "https") &&
		!r.overrides.ServerName {
		r.addWarning(hostCheck, "has no effect: ackproxy always verifies the brokers' host names",
			r.orYAML("if that fails, use addresses that are in the brokers' certificates", certs.ServerNameHint))
	}

	if slices.Contains([]string{"false", "f", "0"}, strings.ToLower(r.propertyValue(certificateCheck))) &&
		!r.overrides.CA {
		r.addError(certificateCheck, "ackproxy always verifies the brokers' certificates",
			r.orYAML("remove the line, and name the brokers' CA in ssl.ca.location", trustYAML))
	}

	for _, key := range []string{"ssl.crl.location", "ssl.cipher.suites", "ssl.curves.list", "ssl.sigalgs.list",
		"ssl.engine.factory.class", "ssl.engine.location", "ssl.provider", "ssl.providers", "security.providers"} {
		if r.propertyValue(key) != "" {
			r.addError(key, "ackproxy does not support this setting",
				r.orYAML("to connect without it, remove the line", "leave the file out and "+trustYAML))
		}
	}
}

func (r *reader) readOnlyTLS13Setting() bool {
	const key = "ssl.enabled.protocols"
	versions := r.propertyValue(key)
	if versions == "" || strings.Contains(versions, "TLSv1.2") {
		return false
	}
	if !strings.Contains(versions, "TLSv1.3") {
		r.addError(key, "ackproxy supports only TLS 1.2 and 1.3",
			r.orYAML("add TLSv1.2", "leave the file out and "+trustYAML))
	}
	return true
}

func (r *reader) readTrustStore() Store {
	r.checkStoreType("ssl.truststore.type", trustYAML)
	store := r.caFromFirstSetKey("ssl.truststore.certificates", "ssl.truststore.location", "ssl.ca.pem",
		"ssl.ca.location")
	if store.Path != "" {
		store.Secrets.StorePassword = r.propertyValue("ssl.truststore.password")
	}
	return store
}

// caFromFirstSetKey is like storeFromFirstSetKey, and knows the special locations of librdkafka.
func (r *reader) caFromFirstSetKey(keys ...string) Store {
	store := r.storeFromFirstSetKey(keys...)
	switch {
	case !strings.HasSuffix(store.Property, ".ca.location"):
	case r.propertyValue(store.Property) == "probe": // the system's CAs
		return Store{}
	default:
		store.Secrets.Inline = concatFilesInDirectory(store.Path)
	}
	return store
}

// concatFilesInDirectory returns the content of all files in a directory of CA certificates, or "" for any other path.
func concatFilesInDirectory(path string) string {
	entries, _ := os.ReadDir(path)
	var all strings.Builder
	for _, entry := range entries {
		text, _ := files.ReadText(filepath.Join(path, entry.Name())) // OpenSSL also skips what it cannot read
		all.Write(text)
	}
	return all.String()
}

func (r *reader) readKeyStore() (cert, key Store) {
	r.checkStoreType("ssl.keystore.type", certificateYAML)
	cert = r.storeFromFirstSetKey("ssl.keystore.certificate.chain", "ssl.keystore.location", "ssl.certificate.pem",
		"ssl.certificate.location")
	key = r.storeFromFirstSetKey("ssl.keystore.key", "ssl.keystore.location", "ssl.key.pem", "ssl.key.location")
	if (cert.Path == "") != (key.Path == "") {
		r.addError(cmp.Or(cert.Property, key.Property), "a client certificate and its key belong together",
			"set both or neither")
	}

	for _, store := range []*Store{&cert, &key} {
		store.Secrets.StorePassword = r.propertyValue("ssl.keystore.password")
		store.Secrets.KeyPassword = r.propertyValue("ssl.key.password")
	}
	return cert, key
}

func (r *reader) checkStoreType(key, yamlHint string) {
	if !slices.Contains([]string{"", "JKS", "JCEKS", "PKCS12", "PEM"}, strings.ToUpper(r.propertyValue(key))) {
		r.addError(key, "ackproxy reads only JKS, PKCS12 and PEM", r.orYAML("convert the store to PKCS12", yamlHint))
	}
}

// storeFromFirstSetKey returns the store of the first key that is set.
func (r *reader) storeFromFirstSetKey(keys ...string) Store {
	key := r.firstKeyWithValue(keys...)
	if key == "" {
		return Store{}
	}

	value := r.propertyValue(key)
	store := Store{Place: r.placeOf(key)}
	if info, err := os.Stat(r.path); err == nil && info.Mode().IsRegular() { // a pipe can be read only once
		store.Secrets.Origin = certs.Origin{Path: r.path, Bootstrap: strings.Join(r.bootstrap, ",")}
	}

	// messages repeat a path, so a key is never one
	if strings.HasSuffix(key, ".location") && !strings.Contains(value, "-----BEGIN") {
		store.Path = r.resolveStorePath(key, value)
		return store
	}

	store.Path = r.path
	store.Secrets.Inline = strings.ReplaceAll(value, `\n`, "\n")
	return store
}

// resolveStorePath is like resolveRelativePath, for a path that messages repeat even if its file is missing.
func (r *reader) resolveStorePath(key, path string) string {
	resolved := r.resolveRelativePath(path)
	if printable, isJoined := cutJoinedText(path, joinedSettingOrComment); isJoined && !pathExists(resolved) {
		r.addError(key, joinedProblem(printable), joinedHint)
	}
	return resolved
}

// resolveRelativePath looks for a relative path in the working directory, as Kafka's tools do, and then beside the
// properties file.
func (r *reader) resolveRelativePath(path string) string {
	beside := filepath.Join(filepath.Dir(r.path), path)
	if !filepath.IsAbs(path) && !pathExists(path) && pathExists(beside) {
		return beside
	}
	return path
}

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
