package clientprops

import (
	"cmp"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// SASL has the credentials of a file: a username and a password, or else OAuth, or else IAM.
type SASL struct {
	Mechanism          string // OAUTHBEARER for IAM too, because MSK's IAM listener accepts both of its mechanisms
	Username, Password string
	IsToken            bool // they are the id and the HMAC of a delegation token

	OAuth *OAuth
	IAM   *IAM
}

// Place is a key in the file, for errors that show only when its value is used.
type Place struct {
	Property string
	Line     int
}

const (
	keyJAAS          = "sasl.jaas.config"
	keyLoginHandler  = "sasl.login.callback.handler.class"
	keyClientHandler = "sasl.client.callback.handler.class"
	keyLoginClass    = "sasl.login.class"

	oauthBearer = "OAUTHBEARER"

	passwordYAML = "write kafka_client: {sasl: {mechanism: SCRAM-SHA-512, username: NAME, password_file: FILE}} in the YAML configuration"
	oauthYAML    = "write kafka_client: {sasl: {mechanism: OAUTHBEARER, token_url: URL, client_id: ID, client_secret_file: FILE}} in the YAML configuration"
	azureHint    = "for Azure's workload identity, write kafka_client: {sasl: {mechanism: OAUTHBEARER, azure_scope: SCOPE}} in ackproxy's configuration file"
	iamYAML      = "write kafka_client: {sasl: {mechanism: OAUTHBEARER, aws_region: REGION}} in the YAML configuration"
)

func (r *reader) readSASL() *SASL {
	const mechanisms = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM"
	key := r.mechanismKey()
	switch name := strings.ToUpper(r.propertyValue(key)); {
	case name == "PLAIN", name == "SCRAM-SHA-256", name == "SCRAM-SHA-512":
		return r.readPassword(name)
	case r.usesIAM():
		return &SASL{Mechanism: oauthBearer, IAM: r.readIAM()}
	case name == oauthBearer:
		return &SASL{Mechanism: oauthBearer, OAuth: r.readOAuth()}
	case name == "":
		r.addError(keyProtocol,
			"sasl.mechanism is missing, and ackproxy's own connections do not support the default, GSSAPI",
			r.orYAML("add sasl.mechanism", passwordYAML))
	case name == "GSSAPI":
		r.addError(key, "ackproxy's own connections do not support GSSAPI (Kerberos)",
			r.orYAML("use a listener and a file with "+mechanisms, passwordYAML))
	default:
		r.addError(key, "is not a supported mechanism", r.orYAML("use "+mechanisms, passwordYAML))
	}

	return nil
}

func (r *reader) mechanismKey() string {
	return r.firstKeyWithValue("sasl.mechanism", "sasl.mechanisms")
}

// yamlForMechanism returns the advice that replaces the file's SASL settings.
func (r *reader) yamlForMechanism() string {
	if strings.EqualFold(r.properties[r.mechanismKey()].value, oauthBearer) {
		return oauthYAML
	}
	return passwordYAML
}

func (r *reader) readPassword(mechanism string) *SASL {
	if key := r.firstKeyWithValue(keyClientHandler, keyLoginHandler, keyLoginClass); key != "" {
		r.refuseClass(key, r.orYAML("remove the line, and put the username and the password into "+keyJAAS, passwordYAML))
		return nil
	}

	s := &SASL{Mechanism: mechanism}
	key := r.firstKeyWithValue(keyJAAS, "sasl.username", "sasl.password")
	if key == keyJAAS {
		options := r.readLoginOptions(`MODULE required username="NAME" password="PASSWORD";`,
			"PlainLoginModule", "ScramLoginModule")
		s.Username = options["username"]
		s.Password = options["password"]
		s.IsToken = strings.EqualFold(options["tokenauth"], "true")
	} else {
		s.Username = r.propertyValue("sasl.username")
		s.Password = r.propertyValue("sasl.password")
	}

	r.refuseJoinedSetting(cmp.Or(r.firstKeyWithValue(keyJAAS), "sasl.username"), s.Username, joinedToName)
	if settings.CheckName(s.Username) != nil {
		r.addError(key, "the username has a control character, because a backslash begins an escape",
			`in `+keyJAAS+`, write a backslash as \\\\`)
	}
	if s.Username == "" || s.Password == "" {
		r.addError(cmp.Or(key, keyProtocol), "SASL needs a username and a password",
			r.orYAML("put both into sasl.jaas.config, or into sasl.username and sasl.password", passwordYAML))
	}
	return s
}
