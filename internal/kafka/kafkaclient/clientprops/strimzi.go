package clientprops

import (
	"net/url"
	"slices"
	"strings"
)

const strimziLoginHandler = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"

// The options of Strimzi, without the prefix "oauth.".
const (
	// strimziClientPattern has those that ackproxy honours, or that cannot change the token.
	strimziClientPattern = `token\.endpoint\.uri|client\.(id|secret|assertion\.(location|type))|scope|audience|` +
		`access\.token\.(location|is\.jwt)|tokens\.not\.jwt|sasl\.extension\..*|` +
		`ssl\.(truststore\..*|endpoint\.identification\.algorithm|secure\.random\.implementation)|` +
		`(fallback\.)?username\.(claim|prefix)|force\.jsonpath\.username\.extraction|` +
		`max\.token\.expiry\.seconds|(connect|read)\.timeout\.seconds|http\.retr(ies|y\.pause\.millis)|` +
		`config\.id|enable\.metrics|include\.accept\.header|client\.credentials\.grant\.type`

	// strimziBrokerPattern has those that only a broker reads.
	strimziBrokerPattern = `(jwks|introspection|userinfo|check|valid|validation|crypto\.provider)\..*|` +
		`custom\.claim\.check|groups\.claim(\.delimiter)?|fail\.fast|server\.bearer\.token(\.location)?`
)

// strimziIdentityOptions decide which token Strimzi's client gets.
var strimziIdentityOptions = []string{
	"oauth.token.endpoint.uri", "oauth.client.id", "oauth.client.secret", "oauth.scope", "oauth.audience",
	"oauth.access.token", "oauth.access.token.location", "oauth.refresh.token", "oauth.refresh.token.location",
	"oauth.password.grant.username", "oauth.client.assertion", "oauth.client.assertion.location",
}

func (r *reader) readStrimziOAuth() *OAuth {
	hint := r.orYAML("use oauth.client.id with oauth.client.secret or oauth.client.assertion.location instead, "+
		"or oauth.access.token.location for a token in a file", oauthYAML)
	options := r.readOAuthOptions()
	r.refuseUnknownOptions(options, knownOAuthOption, removeOr+hint)
	if grant := options["oauth.client.credentials.grant.type"]; grant != "" && grant != "client_credentials" {
		r.addError(keyJAAS, "ackproxy supports only client_credentials in oauth.client.credentials.grant.type", hint)
	}

	o := &OAuth{
		Extensions:     options.withPrefix("oauth.sasl.extension."),
		Source:         r.placeOf(keyJAAS),
		strimziOptions: options,
	}
	if path := options["oauth.access.token.location"]; path != "" {
		o.TokenFile = r.resolveRelativePath(path)
		return o
	}

	o.TokenURL = options["oauth.token.endpoint.uri"]
	o.ClientID = options["oauth.client.id"]
	o.ClientSecret = options["oauth.client.secret"]
	if path := options["oauth.client.assertion.location"]; path != "" && o.ClientSecret == "" { // the secret wins
		o.AssertionFile = r.resolveStorePath(keyJAAS, path)
		o.AssertionType = options["oauth.client.assertion.type"]
		o.AssertionSource = o.Source
	}
	o.MayEncodeCredentials = true // since 0.18
	o.CA = r.readTokenTrustStore(options, "oauth.ssl.")
	o.CASetting = "the option oauth.ssl.truststore.location of " + keyJAAS
	o.Form = url.Values{}
	for _, name := range []string{"scope", "audience"} {
		if value := options["oauth."+name]; value != "" {
			o.Form.Set(name, value)
		}
	}

	r.requireClientCredentials(o, keyJAAS,
		"write oauth.token.endpoint.uri, oauth.client.id, and oauth.client.secret or "+
			"oauth.client.assertion.location there; ackproxy reads no OAUTH_ variables")
	return o
}

// OverridingVariable returns an environment variable with which the file's own client would get another token than the
// file describes, or "". Strimzi's client prefers variables to its options.
func (o *OAuth) OverridingVariable(lookupEnv func(string) (string, bool)) string {
	if o.strimziOptions == nil {
		return ""
	}

	options := strimziIdentityOptions
	if o.AssertionFile != "" {
		options = append(slices.Clip(options), "oauth.client.assertion.type")
	}

	for _, option := range options {
		for _, name := range []string{strings.ToUpper(strings.ReplaceAll(option, ".", "_")), option} {
			if value, isSet := lookupEnv(name); isSet && value != o.strimziOptions[option] {
				return name
			}
		}
	}
	return ""
}
