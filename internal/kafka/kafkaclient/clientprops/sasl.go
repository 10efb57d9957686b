package clientprops

import (
	"cmp"
	"strings"
)

// SASL has credentials for PLAIN or SCRAM.
type SASL struct {
	Mechanism          string
	Username, Password string
	IsToken            bool // they are the id and the HMAC of a delegation token
}

const (
	keyJAAS = "sasl.jaas.config"

	passwordYAML = "write kafka_client: {sasl: {mechanism: SCRAM-SHA-512, username: NAME, password_file: FILE}} in the YAML configuration"
	oauthYAML    = "write kafka_client: {sasl: {mechanism: OAUTHBEARER, token_url: URL, client_id: ID, client_secret_file: FILE}} in the YAML configuration"
	iamYAML      = "write kafka_client: {sasl: {mechanism: OAUTHBEARER, aws_region: REGION}} in the YAML configuration"
)

func (r *reader) readSASL() *SASL {
	s := &SASL{Mechanism: r.readSASLMechanism()}
	if s.Mechanism == "" {
		return nil
	}
	if key := r.firstKeyWithValue("sasl.client.callback.handler.class", "sasl.login.callback.handler.class",
		"sasl.login.class"); key != "" {
		r.addError(key, "ackproxy cannot run a Java class", passwordYAML)
		return nil
	}

	key := r.firstKeyWithValue(keyJAAS, "sasl.username", "sasl.password")
	if key == keyJAAS {
		r.readJAAS(s)
	} else {
		s.Username = r.propertyValue("sasl.username")
		s.Password = r.propertyValue("sasl.password")
	}

	if s.Username == "" || s.Password == "" {
		r.addError(cmp.Or(key, keyProtocol), "SASL needs a username and a password",
			"put both into sasl.jaas.config, or into sasl.username and sasl.password, or "+passwordYAML)
	}
	return s
}

// readSASLMechanism returns "" after an error.
func (r *reader) readSASLMechanism() string {
	key := r.firstKeyWithValue("sasl.mechanism", "sasl.mechanisms")
	name := strings.ToUpper(r.propertyValue(key))
	switch {
	case name == "PLAIN", name == "SCRAM-SHA-256", name == "SCRAM-SHA-512":
		return name
	case name == "":
		r.addError(keyProtocol,
			"sasl.mechanism is missing, and ackproxy's own connections do not support the default, GSSAPI",
			"add sasl.mechanism, or "+passwordYAML)
	case name == "GSSAPI":
		r.addError(key, "ackproxy's own connections do not support GSSAPI (Kerberos)",
			"use a listener with another mechanism, and "+passwordYAML)
	case name == "AWS_MSK_IAM",
		strings.Contains(r.propertyValue("sasl.login.callback.handler.class"), ".msk.auth.iam."):
		r.addError(key, "ackproxy does not read IAM settings from a properties file", iamYAML)
	case name == "OAUTHBEARER":
		r.addError(key, "ackproxy does not read OAUTHBEARER settings from a properties file", oauthYAML)
	default:
		r.addError(key, "is not a supported mechanism", "use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512, or "+passwordYAML)
	}

	return ""
}

func (r *reader) readJAAS(s *SASL) {
	module, options, err := parseJAAS(r.propertyValue(keyJAAS))
	switch {
	case err != nil:
		r.addError(keyJAAS, err.Error(), `write MODULE required username="NAME" password="PASSWORD";`)
	case !strings.HasSuffix(module, ".PlainLoginModule") && !strings.HasSuffix(module, ".ScramLoginModule"):
		r.addError(keyJAAS, "the login module is neither PlainLoginModule nor ScramLoginModule", passwordYAML)
	}
	s.Username = options["username"]
	s.Password = options["password"]
	s.IsToken = strings.EqualFold(options["tokenauth"], "true")
}
