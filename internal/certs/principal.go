package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Rules turn a client certificate into a principal. The first rule that matches counts.
type Rules []rule

type rule struct {
	uri bool // matches URIs of the certificate instead of its subject
	// Without a pattern, the principal is the whole text.
	whole, find, atEnd *regexp.Regexp
	replacement        []part
	convert            func(string) string
}

// part is literal text, or a group of the pattern.
type part struct {
	text  string
	group int // -1 for literal text
}

const (
	user      = "User:"
	anonymous = user + "ANONYMOUS"
)

var (
	oneRule   = regexp.MustCompile(`^(DEFAULT|URI|(RULE|URI):((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,\s*|$)`)
	reference = regexp.MustCompile(`(?s)^(?:\\(.)|\$([0-9]+)|\$\{([A-Za-z][A-Za-z0-9]*)\})`)
)

// ParseRules parses rules in the syntax of Kafka's ssl.principal.mapping.rules: RULE:pattern/replacement/, followed by
// L or U for lower or upper case, and DEFAULT for the whole subject. In addition, URI:pattern/replacement/ and URI use
// the URIs among the alternative names, where SPIFFE ids are. A text may have several rules, separated by commas.
// Without any rule, DEFAULT applies.
func ParseRules(texts ...string) (Rules, error) {
	var rules Rules
	for _, text := range texts {
		for text = strings.TrimLeft(text, ", \t\r\n"); text != ""; text = strings.TrimLeft(text, ", \t\r\n") {
			m := oneRule.FindStringSubmatch(text)
			if m == nil {
				return nil, &Error{Problem: fmt.Sprintf("%q is not a rule", text),
					Hint: `write DEFAULT, URI, RULE:pattern/replacement/ or URI:pattern/replacement/; a / in the pattern is \/`}
			}
			r, err := newRule(m)
			if err != nil {
				return nil, err
			}
			rules = append(rules, r)
			text = text[len(m[0]):]
		}
	}
	if rules == nil {
		rules = Rules{{}}
	}
	return rules, nil
}

func newRule(m []string) (r rule, err error) {
	pattern := m[3]
	r.uri = strings.HasPrefix(m[0], "URI")
	if m[2] == "" {
		return r, nil
	}
	if differs := onlyJava(pattern); differs != "" {
		return r, &Error{Problem: fmt.Sprintf("the pattern %s has %q, which only Java supports", pattern, differs), Hint: "write it without"}
	}
	if r.find, err = regexp.Compile(pattern); err != nil {
		return r, &Error{Problem: fmt.Sprintf("the pattern %s cannot be used: %v", pattern, err), Hint: "lookahead, lookbehind and back references are not supported"}
	}
	r.whole = regexp.MustCompile(`\A(?:` + pattern + `)\z`)
	r.atEnd = regexp.MustCompile(`\A((?s:.*))(?:` + pattern + `)\z`)
	r.convert = map[string]func(string) string{"L": strings.ToLower, "U": strings.ToUpper}[m[5]]
	r.replacement, err = parseReplacement(m[4], r.find)
	return r, err
}

// onlyJava finds syntax that both Java and Go accept, but with different meanings: nested sets and one flag. It returns
// "" if there is none.
func onlyJava(pattern string) string {
	inSet := false
	for i := 0; i < len(pattern); i++ {
		for _, differs := range []string{"&&", "["} {
			if inSet && strings.HasPrefix(pattern[i:], differs) {
				return differs
			}
		}
		switch {
		case strings.HasPrefix(pattern[i:], "(?U"):
			return "(?U"
		case pattern[i] == '\\':
			i++
		case pattern[i] == '[', pattern[i] == ']':
			inSet = pattern[i] == '['
		}
	}
	return ""
}

func parseReplacement(text string, pattern *regexp.Regexp) (parts []part, err error) {
	for text != "" {
		m := reference.FindStringSubmatch(text)
		switch {
		case m == nil && text[0] == '$':
			return nil, &Error{Problem: fmt.Sprintf("the replacement has %q, but no group follows the $", text), Hint: `write \$ for a dollar sign`}
		case m == nil:
			parts = append(parts, part{text[:1], -1})
			text = text[1:]
			continue
		case m[1] != "":
			parts = append(parts, part{m[1], -1})
			text = text[len(m[0]):]
			continue
		}
		group := pattern.SubexpIndex(m[3])
		length := len(m[0])
		if m[2] != "" {
			group, length = groupNumber(m[2], pattern.NumSubexp())
		}
		if group < 0 || group > pattern.NumSubexp() {
			return nil, &Error{Problem: fmt.Sprintf("the replacement names %s, but the pattern %s has no such group", m[0], pattern), Hint: `write \$ for a dollar sign`}
		}
		parts = append(parts, part{"", group})
		text = text[length:]
	}
	return parts, nil
}

// groupNumber reads the number of a group like Java does: only as many digits as there are groups. With one group, $12
// means group 1 followed by a 2. length includes the $.
func groupNumber(digits string, groups int) (number, length int) {
	for i := range digits {
		if n := number*10 + int(digits[i]-'0'); i == 0 || n <= groups {
			number = n
			length = i + 2
		} else {
			break
		}
	}
	return number, length
}

// Principal returns the principal of a verified certificate, as in User:alice. Without a certificate, it is
// User:ANONYMOUS, as in Kafka. If no rule matches, it returns an error, and Kafka would refuse the client.
func (r Rules) Principal(cert *x509.Certificate) (string, error) {
	if cert == nil {
		return anonymous, nil
	}
	subject, err := subjectName(cert.RawSubject)
	if err != nil {
		return "", err
	}
	if strings.ContainsAny(subject, "\n\r\u0085\u2028\u2029") { // a dot in a pattern matches some of these in Go, but not in Java
		return "", errors.New("the certificate's subject has a line break in it")
	}
	for _, rule := range r {
		texts := []string{subject}
		if rule.uri {
			texts = texts[:0]
			for _, uri := range cert.URIs {
				texts = append(texts, uri.String())
			}
		}
		for _, text := range texts {
			if name, ok := rule.apply(text); ok {
				return user + name, nil
			}
		}
	}
	return "", fmt.Errorf("no rule matches the certificate's subject %q", subject)
}

// apply applies the rule as Kafka does: the pattern must match the whole text, and then each match is replaced.
func (r *rule) apply(text string) (string, bool) {
	if r.find == nil {
		return text, true
	}
	if !r.whole.MatchString(text) {
		return "", false
	}
	matches := r.find.FindAllStringSubmatchIndex(text, -1)
	// After a match that ends with the text, Java finds another, empty match: RULE:.*/kafka/ gives kafkakafka.
	if last := matches[len(matches)-1]; last[1] == len(text) && last[0] < last[1] {
		if m := r.atEnd.FindStringSubmatchIndex(text); m[3] == len(text) {
			matches = append(matches, append([]int{len(text), len(text)}, m[4:]...))
		}
	}
	var name strings.Builder
	end := 0
	for _, m := range matches {
		name.WriteString(text[end:m[0]])
		for _, p := range r.replacement {
			name.WriteString(p.text)
			if p.group >= 0 && m[2*p.group] >= 0 {
				name.WriteString(text[m[2*p.group]:m[2*p.group+1]])
			}
		}
		end = m[1]
	}
	name.WriteString(text[end:])
	if r.convert != nil {
		return r.convert(name.String()), true
	}
	return name.String(), true
}
