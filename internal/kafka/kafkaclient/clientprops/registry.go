package clientprops

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// Registry has the settings of a schema registry, with the keys of Confluent's clients.
type Registry struct {
	URLs           []string // as written, so they may be invalid, or have a password
	User, Password string   // empty if the URLs have the credentials, or there are none
	BearerToken    string
	Headers        map[string]string
	TLS            *TLS
}

const (
	// KeyRegistryURL is the key of Registry.URLs.
	KeyRegistryURL = "schema.registry.url"

	registryPrefix  = "schema.registry."
	keyUserInfo     = "basic.auth.user.info"
	keyBasicSource  = "basic.auth.credentials.source"
	keyBearerToken  = "bearer.auth.token"
	keyBearerSource = "bearer.auth.credentials.source"
)

var (
	registryKey = regexp.MustCompile(`^((schema\.registry|basic\.auth|bearer\.auth)\.[\w.]+|config\.providers)$`)

	// bearerHeaders are the headers with which Confluent Cloud needs a token, by their keys.
	bearerHeaders = map[string]string{
		"bearer.auth.logical.cluster":  "target-sr-cluster",
		"bearer.auth.identity.pool.id": "Confluent-Identity-Pool-Id",
	}
)

func newRegistryReader(path string, data []byte) *reader {
	r := &reader{
		path:       path,
		overrides:  Overrides{AreImpossible: true},
		keys:       registryKey,
		properties: map[string]property{},
	}
	r.parseProperties(data)

	r.mistakes = slices.DeleteFunc(r.mistakes, func(m *settings.Mistake) bool { return !registryKey.MatchString(m.Key) })
	return r
}

func namesRegistry(data []byte) bool {
	return newRegistryReader("", data).firstKeyWithValue(KeyRegistryURL) != ""
}

// ParseRegistry is separate from Parse, because a mistake in these keys must stop only what needs a schema. It opens no
// trust store or key store. With mistakes, only the URLs are usable.
func ParseRegistry(path string, data []byte) (*Registry, []*settings.Mistake) {
	r := newRegistryReader(path, data)
	registry := &Registry{URLs: r.readRegistryURLs()}
	r.readBasicAuth(registry, data)
	r.readBearerAuth(registry)
	if registry.BearerToken != "" && registry.User != "" {
		r.addError(r.registryKeyFor(keyBearerToken), "cannot be used together with basic authentication", "remove one of them")
	}

	isHTTPS := func(url string) bool { return strings.HasPrefix(strings.ToLower(url), "https:") }
	if slices.ContainsFunc(registry.URLs, isHTTPS) {
		registry.TLS = r.readRegistryTLS()
	}
	return registry, r.mistakes
}

func (r *reader) readRegistryURLs() []string {
	var urls []string
	for url := range strings.SplitSeq(r.propertyValue(KeyRegistryURL), ",") {
		if url = strings.TrimSpace(url); url != "" {
			urls = append(urls, url)
		}
	}
	return urls
}

// registryKeyFor returns a key with the prefix schema.registry, if the file has it like that.
func (r *reader) registryKeyFor(key string) string {
	return cmp.Or(r.firstKeyWithValue(registryPrefix+key), key)
}

func (r *reader) readBasicAuth(registry *Registry, data []byte) {
	sourceKey := r.registryKeyFor(keyBasicSource)
	infoKey := r.registryKeyFor(keyUserInfo)
	source := strings.ToUpper(r.propertyValue(sourceKey))
	if source == "" && r.firstKeyWithValue(infoKey) != "" { // only Java's client needs the source
		source = "USER_INFO"
	}

	switch source {
	case "", "URL":
	case "USER_INFO":
		var hasColon bool
		registry.User, registry.Password, hasColon = strings.Cut(r.propertyValue(infoKey), ":")
		if !hasColon {
			r.addError(infoKey, "is missing, or has no colon", "write "+infoKey+"=USER:PASSWORD")
		}
	case "SASL_INHERIT":
		kafka := newReader(r.path, data, r.overrides)
		sasl := kafka.readSASL()
		if len(kafka.mistakes) > 0 || sasl.Username == "" {
			r.addError(sourceKey, "needs a SASL username and password in this file", "write USER_INFO, and add "+keyUserInfo)
			return
		}
		registry.User = sasl.Username
		registry.Password = sasl.Password
	default:
		r.addError(sourceKey, "ackproxy does not support this source", "write USER_INFO, URL or SASL_INHERIT")
	}
}

func (r *reader) readBearerAuth(registry *Registry) {
	sourceKey := r.registryKeyFor(keyBearerSource)
	tokenKey := r.registryKeyFor(keyBearerToken)
	source := strings.ToUpper(r.propertyValue(sourceKey))
	registry.BearerToken = r.propertyValue(tokenKey)

	switch {
	case source != "" && source != "STATIC_TOKEN":
		r.addError(sourceKey, "ackproxy does not support this source",
			"write STATIC_TOKEN with "+keyBearerToken+", or use "+keyUserInfo)
	case source != "" && registry.BearerToken == "":
		r.addError(sourceKey, keyBearerToken+" is missing", "add it")
	}

	registry.Headers = map[string]string{}
	for key, header := range bearerHeaders {
		if value := r.propertyValue(r.registryKeyFor(key)); value != "" {
			registry.Headers[header] = value
		}
	}
}

// readRegistryTLS reads schema.registry.ssl.* like ssl.*. As in Confluent's clients, the brokers' stores do not apply.
func (r *reader) readRegistryTLS() *TLS {
	unprefixed := &reader{path: r.path, overrides: r.overrides, properties: maps.Clone(r.properties)}
	for key, value := range r.properties {
		unprefixed.properties[strings.TrimPrefix(key, registryPrefix)] = value
	}

	t := unprefixed.readTLS()
	for _, store := range []*Store{&t.CA, &t.Cert, &t.Key} {
		store.Secrets.Origin = certs.Origin{} // only the brokers' stores are renewed from the file
	}

	for _, m := range unprefixed.mistakes {
		m.Key = registryPrefix + m.Key
		m.Problem = strings.ReplaceAll(m.Problem, "the brokers'", "the registry's")
		m.Hint = strings.ReplaceAll(m.Hint, "the brokers' CA in ", "the registry's CA in "+registryPrefix)
		r.mistakes = append(r.mistakes, m)
	}
	return t
}
