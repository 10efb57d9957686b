package clientprops

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Kafka splits sasl.jaas.config with Java's StreamTokenizer. A token is a comment, a quoted string, a word, or any
// other character.
var (
	jaasToken  = regexp.MustCompile(`(?s:/\*.*?\*/)|/.*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[^\s=;"'/]+|\S`)
	jaasEscape = regexp.MustCompile(`\\([0-3][0-7]{2}|[0-7]{1,2}|.)`)
)

// publicOption matches the options whose values are certainly no secrets.
var publicOption = regexp.MustCompile(
	`^(clientId|scope|username|serviceName|oauth\.(client\.id|scope|audience)|aws(ProfileName|StsRegion))$`)

// splitJAAS returns the tokens of sasl.jaas.config, without its comments.
func splitJAAS(text string) []string {
	isComment := func(token string) bool { return token[0] == '/' }
	return slices.DeleteFunc(jaasToken.FindAllString(text, -1), isComment)
}

// parseJAAS returns the authentication module of sasl.jaas.config, and its options. An error repeats nothing of the
// text, which has the password.
func parseJAAS(text string) (module string, options map[string]string, err error) {
	tokens := splitJAAS(text)
	end := slices.Index(tokens, ";")
	switch {
	case end < 0 && strings.HasSuffix(text, ";"):
		return "", nil, errors.New("has a slash outside quotes, which begins a comment")
	case end < 0:
		return "", nil, errors.New("does not end with a semicolon, or a continued line does not end with a backslash")
	case end != len(tokens)-1:
		return "", nil, errors.New("has text after the semicolon")
	case end < 2 ||
		!slices.Contains([]string{"required", "requisite", "sufficient", "optional"}, strings.ToLower(tokens[1])):
		return "", nil, errors.New(`does not begin with a login module and the word "required"`)
	}

	options = map[string]string{}
	for option := range slices.Chunk(tokens[2:end], 3) {
		if len(option) != 3 || option[1] != "=" {
			return "", nil,
				errors.New(`has an option that is not of the form name="value"; a quote in a value is written \\"`)
		}
		options[unquoteJAASToken(option[0])] = unquoteJAASToken(option[2])
	}
	return unquoteJAASToken(tokens[0]), options, nil
}

// hasWrongQuotes reports whether a quote of sasl.jaas.config has no partner, or touches text outside its value. Such a
// text may still parse, with parts of a secret as the names of options.
func hasWrongQuotes(text string) bool {
	previousValueEnd := -1
	for _, bounds := range jaasToken.FindAllStringIndex(text, -1) {
		token := text[bounds[0]:bounds[1]]
		if token == "=" || token == ";" || token[0] == '/' {
			continue
		}
		if token == `"` || token == "'" || bounds[0] == previousValueEnd {
			return true
		}
		previousValueEnd = bounds[1]
	}
	return false
}

// followsUnquotedSecret reports whether the name of an option comes after a value without quotes that may be a secret.
// If the secret has a space, the name is a part of it.
func followsUnquotedSecret(text, name string) bool {
	tokens := splitJAAS(text)
	hasUnquotedSecret := false
	for i := 1; i+1 < len(tokens); i++ {
		if tokens[i] != "=" {
			continue
		}

		option, value := unquoteJAASToken(tokens[i-1]), tokens[i+1]
		if hasUnquotedSecret && option == name {
			return true
		}
		if value == unquoteJAASToken(value) && !publicOption.MatchString(option) {
			hasUnquotedSecret = true
		}
	}
	return false
}

func unquoteJAASToken(token string) string {
	if len(token) < 2 || (token[0] != '"' && token[0] != '\'') {
		return token
	}

	return jaasEscape.ReplaceAllStringFunc(token[1:len(token)-1], func(escape string) string {
		escaped := escape[1:]
		if code, err := strconv.ParseUint(escaped, 8, 8); err == nil {
			return string(rune(code))
		}
		if i := strings.Index("abfnrtv", escaped); i >= 0 {
			return "\a\b\f\n\r\t\v"[i : i+1]
		}
		return escaped
	})
}
