package policy

// ConfigError is one error in a policy's configuration. errors.Join combines several.
type ConfigError struct {
	Key     string // path within the policy's configuration, such as "rules[0].topic"; empty: the whole configuration
	Problem string
	Hint    string // what to write instead; may be empty
}

// Error names the key, the problem and, if it is known, what to write instead.
func (e *ConfigError) Error() string {
	text := e.Problem
	if e.Key != "" {
		text = e.Key + ": " + text
	}
	if e.Hint != "" {
		text += " (" + e.Hint + ")"
	}
	return text
}
