package clientprops

import (
	"cmp"
	"net/url"
	"regexp"
	"strings"
)

// OAuth says how the file's own client gets its token: from a file, or with client credentials from an endpoint.
type OAuth struct {
	TokenFile string

	TokenURL               string
	ClientID, ClientSecret string
	EncodesCredentials     bool       // they are URL-encoded in the Authorization header, as RFC 6749 demands
	MayEncodeCredentials   bool       // some releases of the client encode them, and others do not
	Form                   url.Values // the token request's scope and audience
	CA                     Store      // verifies TokenURL
	CASetting              string     // where the file's client takes that CA from

	AssertionFile   string // has a JWT that takes the place of ClientSecret
	AssertionType   string // empty means that of RFC 7523
	AssertionSource Place  // names AssertionFile

	Extensions map[string]string
	Source     Place // names TokenFile or TokenURL

	strimziOptions loginOptions // nil for other clients
}

const (
	oauthPrefix = "sasl.oauthbearer."
	keyTokenURL = oauthPrefix + "token.endpoint.url"
	keyScope    = oauthPrefix + "scope"
	keyMethod   = oauthPrefix + "method"
	keyClientID = oauthPrefix + "client.credentials.client.id"
	keySecret   = oauthPrefix + "client.credentials.client.secret"

	keyAssertionFile = oauthPrefix + "assertion.file"

	oauthPackage       = "org.apache.kafka.common.security.oauthbearer."
	oauthModule        = oauthPackage + "OAuthBearerLoginModule"
	oauthLoginHandler  = oauthPackage + "OAuthBearerLoginCallbackHandler"
	oauthClientHandler = oauthPackage + "internals.OAuthBearerSaslClientCallbackHandler"
	oauthLoginClass    = oauthPackage + "internals.OAuthBearerRefreshingLogin"
	// Kafka 3.1 to 3.9 have this name, and Confluent documents it.
	securedLoginHandler = oauthPackage + "secured.OAuthBearerLoginCallbackHandler"
)

// javaOptionPattern has the options of Apache Kafka's login handler.
const javaOptionPattern = `clientId|clientSecret|scope|extension_.*|unsecured.*|` +
	`ssl\.(truststore\..*|protocol|enabled\.protocols|endpoint\.identification\.algorithm)`

// The settings of each client that ackproxy honours, or that cannot change the token. Many only check it, or belong to
// another client, so that the file's own client ignores them.
var (
	knownJavaKey = regexp.MustCompile(`^(token\.endpoint\.url|client\.credentials\.client\.(id|secret)|scope|` +
		`assertion\.file|header\.urlencode|jwt\.(retriever|validator)\.class|(scope|sub)\.claim\.name|` +
		`clock\.skew\.seconds|(expected|allow\.unverified)\.(audience|issuer)|jwks\..*)$|` + knownLibrdkafkaKey.String())
	knownOAuthOption = regexp.MustCompile(
		`^(` + javaOptionPattern + `|oauth\.(` + strimziClientPattern + `|` + strimziBrokerPattern + `))$`)
	knownLibrdkafkaKey = regexp.MustCompile(`^(method|token\.endpoint\.url|(client\.credentials\.)?client\.(id|secret)|` +
		`scope|extensions|config|sub\.claim\.name|grant\.type|metadata\.authentication\.type)$`)
)

// removeOr begins the advice for an unknown setting, which may be a leftover in a file that has all it needs.
const removeOr = "remove it if the file's own client works without it; otherwise "

func (r *reader) readOAuth() *OAuth {
	switch handler := r.propertyValue(keyLoginHandler); {
	case handler == oauthLoginHandler, handler == securedLoginHandler:
		return r.readJavaOAuth()
	case handler == strimziLoginHandler:
		return r.readStrimziOAuth()
	case handler != "":
		r.refuseClass(keyLoginHandler, r.orYAML("use "+oauthLoginHandler+", with a client id and a secret, or with "+
			keyTokenURL+"=file:/PATH for a token in a file", oauthYAML))
	case strings.EqualFold(r.propertyValue(keyMethod), "oidc"):
		return r.readLibrdkafkaOAuth()
	default:
		r.addError(r.mechanismKey(), "the file's own client would make up an unsigned token, or get one from its application",
			r.orYAML("for a token endpoint, add "+keyLoginHandler+"="+oauthLoginHandler+", or for librdkafka "+
				keyMethod+"=oidc", oauthYAML))
	}

	return nil
}

// readOAuthOptions checks the classes that all of Java's login handlers work with, and returns the module's options.
func (r *reader) readOAuthOptions() loginOptions {
	removeClass := r.orYAML("remove the line", oauthYAML)
	r.refuseOtherClasses(keyClientHandler, removeClass, oauthClientHandler)
	r.refuseOtherClasses(keyLoginClass, removeClass, oauthLoginClass)
	return r.readLoginOptions(oauthModule+" required;", "OAuthBearerLoginModule")
}

// readJavaOAuth reads the settings of Apache Kafka's own login handler, which Confluent uses too.
func (r *reader) readJavaOAuth() *OAuth {
	const keyRetriever = oauthPrefix + "jwt.retriever.class"
	hint := r.orYAML("use a client id and a secret instead, or "+keyAssertionFile+" for a client assertion, or "+
		keyTokenURL+"=file:/PATH for a token in a file", oauthYAML)
	options := r.readOAuthOptions()
	r.refuseOtherClasses(keyRetriever, hint, oauthPackage+"DefaultJwtRetriever", oauthPackage+"FileJwtRetriever",
		oauthPackage+"ClientCredentialsJwtRetriever")
	r.refuseUnknownOAuthKeys(knownJavaKey, removeOr+hint)
	r.refuseUnknownOptions(options, knownOAuthOption, removeOr+hint)

	o := &OAuth{Extensions: options.withPrefix("extension_"), Source: r.placeOf(keyTokenURL)}
	address := r.propertyValue(keyTokenURL)
	if file, err := url.Parse(address); err == nil && file.Scheme == "file" {
		o.TokenFile = r.resolveRelativePath(cmp.Or(file.Path, file.Opaque))
		return o
	}

	// A key wins over the deprecated option.
	valueOf := func(key, option string) string {
		return strings.TrimSpace(cmp.Or(r.propertyValue(key), options[option]))
	}
	o.TokenURL = address
	o.ClientID = valueOf(keyClientID, "clientId")
	o.ClientSecret = valueOf(keySecret, "clientSecret")
	o.EncodesCredentials = strings.EqualFold(r.propertyValue(oauthPrefix+"header.urlencode"), "true")
	o.CA = r.readTokenTrustStore(options, "ssl.")
	o.CASetting = "the option ssl.truststore.location of " + keyJAAS

	if path := r.propertyValue(keyAssertionFile); path != "" {
		o.AssertionFile = r.resolveStorePath(keyAssertionFile, path)
		o.AssertionSource = r.placeOf(keyAssertionFile)
		if o.ClientSecret != "" {
			r.addError(keyAssertionFile, "the file also has a client secret. Kafka's client uses the assertion "+
				"since 4.3, and the secret before", "remove one of them")
		}
	}

	scope := valueOf(keyScope, "scope")
	if o.EncodesCredentials || o.AssertionFile != "" {
		scope = url.QueryEscape(scope)
	}
	o.Form = r.parseScope(cmp.Or(r.firstKeyWithValue(keyScope), keyJAAS), scope)

	r.requireClientCredentials(o, keyLoginHandler, "set "+keyTokenURL+", "+keyClientID+" and "+keySecret+
		", or "+keyAssertionFile+" in place of the secret")
	return o
}

func (r *reader) readLibrdkafkaOAuth() *OAuth {
	hint := r.orYAML("use a client id and a secret instead", oauthYAML)
	r.refuseUnknownOAuthKeys(knownLibrdkafkaKey, removeOr+hint)
	r.refuseOtherValues(oauthPrefix+"grant.type", hint, "client_credentials")
	r.refuseOtherValues(oauthPrefix+"metadata.authentication.type", hint, "none")

	o := &OAuth{
		TokenURL:     r.propertyValue(keyTokenURL),
		ClientID:     r.lastAliasValue(oauthPrefix+"client.id", keyClientID),
		ClientSecret: r.lastAliasValue(oauthPrefix+"client.secret", keySecret),
		Form:         r.parseScope(keyScope, r.propertyValue(keyScope)),
		CA:           r.readLibrdkafkaTokenCA(),
		CASetting:    "https.ca.location",
		Source:       r.placeOf(keyTokenURL),
	}

	const keyExtensions = oauthPrefix + "extensions"
	var isValid bool
	o.Extensions, isValid = ParseExtensions(r.propertyValue(keyExtensions))
	if !isValid {
		r.addError(keyExtensions, "has an extension without a value", "write name=value,name=value")
	}

	r.requireClientCredentials(o, keyMethod,
		"set "+keyTokenURL+", "+oauthPrefix+"client.id and "+oauthPrefix+"client.secret")
	return o
}

// ParseExtensions reads SASL extensions in the form name=value,name=value.
func ParseExtensions(text string) (extensions map[string]string, isValid bool) {
	extensions = map[string]string{}
	for pair := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		name, value, hasValue := strings.Cut(strings.TrimSpace(pair), "=")
		if !hasValue {
			return nil, false
		}
		extensions[name] = value
	}
	return extensions, true
}

// lastAliasValue returns the value of the later of two names for one setting, as librdkafka does.
func (r *reader) lastAliasValue(key, alias string) string {
	if r.properties[alias].line > r.properties[key].line {
		return r.propertyValue(alias)
	}
	return r.propertyValue(key)
}

// parseScope returns the form that a token endpoint gets for a scope. Java and librdkafka append the scope to the
// request unescaped, so "read&audience=kafka" also asks for an audience.
func (r *reader) parseScope(key, scope string) url.Values {
	if scope == "" {
		return nil
	}
	form, err := url.ParseQuery("scope=" + scope)
	if err != nil || form.Has("grant_type") {
		r.addError(key, "the scope is not valid in a token request", "write % as %25, & as %26 and ; as %3B")
	}
	return form
}

func (r *reader) requireClientCredentials(o *OAuth, key, hint string) {
	address, _, _ := strings.Cut(o.TokenURL, "?") // a query may look like a setting, and no message repeats it
	r.refuseJoinedSetting(o.Source.Property, address, joinedSetting)

	var missing []string
	if o.TokenURL == "" {
		missing = append(missing, "token endpoint")
	}
	isStrimzi := o.strimziOptions != nil // its client wants an id even beside an assertion
	if o.ClientID == "" && (o.AssertionFile == "" || isStrimzi) {
		missing = append(missing, "client id")
	}
	if o.ClientSecret == "" && o.AssertionFile == "" {
		missing = append(missing, "client secret")
	}

	if missing != nil && len(r.mistakes) == 0 { // a refused setting may have been meant to replace them
		r.addError(key, "the file has no "+strings.Join(missing, " and no "), r.orYAML(hint, oauthYAML))
	}
}

// readTokenTrustStore reads the trust store for the token endpoint. Java does not use the brokers' trust store there.
func (r *reader) readTokenTrustStore(options loginOptions, prefix string) Store {
	store := Store{Place: r.placeOf(keyJAAS)}
	store.Secrets.StorePassword = options[prefix+"truststore.password"]
	store.Secrets.Inline = options[prefix+"truststore.certificates"]
	if store.Secrets.Inline != "" {
		store.Path = r.path
	} else if path := options[prefix+"truststore.location"]; path != "" {
		store.Path = r.resolveStorePath(keyJAAS, path)
	}
	return store
}

func (r *reader) readLibrdkafkaTokenCA() Store {
	store := r.caFromFirstSetKey("https.ca.location", "https.ca.pem")
	store.Secrets.Origin.Path = "" // rereading it from there would give the brokers' trust store
	return store
}
