package clientprops

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A file must never authenticate ackproxy as somebody else than its own client. So the readers of OAuth and IAM list the
// classes and options that they know, and the helpers in this file refuse all others.

// loginOptions are the options in sasl.jaas.config.
type loginOptions map[string]string

const jaasHint = `write MODULE required name="value" name="value"; with each value in quotes`

// readLoginOptions reads sasl.jaas.config, which must have one of some modules. form is the valid text, for a hint.
func (r *reader) readLoginOptions(form string, modules ...string) loginOptions {
	if r.firstKeyWithValue(keyJAAS) == "" { // Java would take them from a JAAS file, which may name anybody
		r.addError(r.mechanismKey(), keyJAAS+" is missing", "add "+keyJAAS+"="+form)
		return nil
	}

	module, options, err := parseJAAS(r.propertyValue(keyJAAS))
	isModule := func(name string) bool { return strings.HasSuffix(module, "."+name) }
	switch {
	case err != nil:
		r.addError(keyJAAS, err.Error(), jaasHint)
	case !slices.ContainsFunc(modules, isModule):
		r.addError(keyJAAS, "the login module is not "+strings.Join(modules, " or "), "write "+form)
	}
	return options
}

// withPrefix returns the options whose names have a prefix, without that prefix.
func (o loginOptions) withPrefix(prefix string) map[string]string {
	found := map[string]string{}
	for name, value := range o {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			found[rest] = value
		}
	}
	return found
}

var (
	javaName = regexp.MustCompile(`^[A-Za-z][\w.$]*$`)

	// identityOption matches the options with which a client gets another identity. Only these names are certainly no
	// part of a secret whose quotes are wrong.
	identityOption = regexp.MustCompile(`^(oauth\.((access|refresh)\.token(\.location)?|` +
		`client\.assertion(\.location|\.type)?|password\.grant\.(username|password))|` +
		`ssl\.(keystore\.(location|password|type|key|certificate\.chain)|key\.password)|` +
		`awsRole(AccessKeyId|SecretAccessKey|SessionToken))$`)

	// leftoverOption matches the options of other mechanisms, which all clients for OAuth and IAM ignore.
	leftoverOption = regexp.MustCompile(`^(username|password|serviceName)$`)
)

// isJavaName reports whether the text can name an option or a class. Other text may be a part of a secret.
func isJavaName(text string) bool {
	const longest = 201
	return len(text) <= longest && javaName.MatchString(text)
}

// refuseUnknownOptions reports the options that the pattern does not match.
func (r *reader) refuseUnknownOptions(options loginOptions, known *regexp.Regexp, hint string) {
	text := r.propertyValue(keyJAAS)
	mayBeSecret := func(name string) bool { return hasWrongQuotes(text) || followsUnquotedSecret(text, name) }
	var names []string
	var hasHiddenName bool
	for _, name := range slices.Sorted(maps.Keys(options)) {
		switch {
		case known.MatchString(name), leftoverOption.MatchString(name):
		case !identityOption.MatchString(name) && mayBeSecret(name):
			hasHiddenName = true
		case isJavaName(name):
			names = append(names, name)
		default:
			names = append(names, "an option with an invalid name")
		}
	}

	if names != nil {
		r.addError(keyJAAS, fmt.Sprintf("ackproxy does not support %s, and might authenticate as somebody else without it",
			strings.Join(names, ", ")), hint)
	} else if hasHiddenName {
		r.addError(keyJAAS, "has a lost or doubled quote, no space between two options, "+
			"or an unknown option after a value without quotes", jaasHint)
	}
}

// refuseUnknownOAuthKeys reports the keys below sasl.oauthbearer that the pattern does not match.
func (r *reader) refuseUnknownOAuthKeys(known *regexp.Regexp, hint string) {
	for _, key := range slices.Sorted(maps.Keys(r.properties)) {
		name, isOAuthKey := strings.CutPrefix(key, oauthPrefix)
		if isOAuthKey && r.properties[key].value != "" && !known.MatchString(name) {
			r.refuseSetting(key, hint)
		}
	}
}

// refuseOtherValues reports a key whose value is none of some values. A missing key is valid.
func (r *reader) refuseOtherValues(key, hint string, values ...string) {
	isValue := func(value string) bool { return strings.EqualFold(value, r.propertyValue(key)) }
	if r.propertyValue(key) != "" && !slices.ContainsFunc(values, isValue) {
		r.refuseSetting(key, hint)
	}
}

func (r *reader) refuseSetting(key, hint string) {
	r.addError(key, "ackproxy does not support this setting, and might authenticate as somebody else without it", hint)
}

// refuseOtherClasses reports a key that names none of some Java classes. A missing key is valid.
func (r *reader) refuseOtherClasses(key, hint string, classes ...string) {
	if class := r.propertyValue(key); class != "" && !slices.Contains(classes, class) {
		r.refuseClass(key, hint)
	}
}

func (r *reader) refuseClass(key, hint string) {
	problem := "ackproxy cannot run this Java class"
	if class := r.propertyValue(key); isJavaName(class) {
		problem = "ackproxy cannot run the Java class " + class
	}

	isOAuth := strings.EqualFold(r.properties[r.mechanismKey()].value, oauthBearer)
	if isOAuth && strings.Contains(strings.ToLower(r.propertyValue(key)), "azure") {
		hint = azureHint
		if r.overrides.AreImpossible {
			hint += ". This command reads no configuration, so write that file yourself, or use another properties file"
		}
	}
	r.addError(key, problem, hint)
}
