package client

// Security says how a client connects and authenticates. The zero value is a plaintext connection without credentials.
type Security struct {
	CA        string // file with the authority that verifies brokers; if set, the connection uses TLS
	Cert      string // file with the client's certificate and key
	Mechanism string // SASL: PLAIN, SCRAM-SHA-256, or OAUTHBEARER with an unsigned token for User
	User      string
	Password  string

	Properties string // Java only: file with settings that override all others
	Classpath  string // Java only: more classes, such as a login module
}

func (s Security) args() []string {
	var a []string
	for _, one := range [][2]string{{"--ca", s.CA}, {"--cert", s.Cert}, {"--mechanism", s.Mechanism}, {"--user", s.User}, {"--password", s.Password},
		{"--properties", s.Properties}} {
		if one[1] != "" {
			a = append(a, one[:]...)
		}
	}
	return a
}
