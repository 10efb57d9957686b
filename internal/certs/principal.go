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
	matchesURIs bool // matches URIs of the certificate instead of its subject
	// Without a pattern, the principal is the whole text.
	fullMatch, find, atEnd *regexp.Regexp
	replacement            []replacementPart
	convertCase            func(string) string
}

// replacementPart is literal text, or a group of the pattern.
type replacementPart struct {
	text  string
	group int // -1 for literal text
}

const (
	userPrefix = "User:"
	anonymous  = userPrefix + "ANONYMOUS"
)

var (
	rulePattern = regexp.MustCompile(
		`^(DEFAULT|URI|(RULE|URI):((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,\s*|$)`)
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
			m := rulePattern.FindStringSubmatch(text)
			if m == nil {
				return nil, &Error{Problem: fmt.Sprintf("%q is not a rule", text),
					Hint: `write DEFAULT, URI, RULE:pattern/replacement/ or URI:pattern/replacement/; a / in the pattern is \/`}
			}
			r, err := ruleFromSubmatches(m)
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

func ruleFromSubmatches(submatches []string) (r rule, err error) {
	pattern := submatches[3]
	r.matchesURIs = strings.HasPrefix(submatches[0], "URI")
	if submatches[2] == "" {
		return r, nil
	}

	if differs := findJavaOnlySyntax(pattern); differs != "" {
		return r, &Error{
			Problem: fmt.Sprintf("the pattern %s has %q, which only Java supports", pattern, differs),
			Hint:    "write it without",
		}
	}

	if r.find, err = regexp.Compile(pattern); err != nil {
		return r, &Error{
			Problem: fmt.Sprintf("the pattern %s cannot be used: %v", pattern, err),
			Hint:    "lookahead, lookbehind and back references are not supported",
		}
	}

	r.fullMatch = regexp.MustCompile(`\A(?:` + pattern + `)\z`)
	r.atEnd = regexp.MustCompile(`\A((?s:.*))(?:` + pattern + `)\z`)
	r.convertCase = map[string]func(string) string{"L": strings.ToLower, "U": strings.ToUpper}[submatches[5]]
	r.replacement, err = parseReplacement(submatches[4], r.find)
	return r, err
}

// findJavaOnlySyntax finds syntax that both Java and Go accept, but with different meanings: nested sets and one flag.
// It returns "" if there is none.
func findJavaOnlySyntax(pattern string) string {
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

func parseReplacement(text string, pattern *regexp.Regexp) (parts []replacementPart, err error) {
	for text != "" {
		m := reference.FindStringSubmatch(text)
		switch {
		case m == nil && text[0] == '$':
			return nil, &Error{
				Problem: fmt.Sprintf("the replacement has %q, but no group follows the $", text),
				Hint:    `write \$ for a dollar sign`,
			}
		case m == nil:
			parts = append(parts, replacementPart{text: text[:1], group: -1})
			text = text[1:]
			continue
		case m[1] != "":
			parts = append(parts, replacementPart{text: m[1], group: -1})
			text = text[len(m[0]):]
			continue
		}

		group := pattern.SubexpIndex(m[3])
		length := len(m[0])
		if m[2] != "" {
			group, length = parseCaptureGroupNumber(m[2], pattern.NumSubexp())
		}

		if group < 0 || group > pattern.NumSubexp() {
			return nil, &Error{
				Problem: fmt.Sprintf("the replacement names %s, but the pattern %s has no such group", m[0], pattern),
				Hint:    `write \$ for a dollar sign`,
			}
		}

		parts = append(parts, replacementPart{text: "", group: group})
		text = text[length:]
	}

	return parts, nil
}

// parseCaptureGroupNumber reads the number of a group like Java does: only as many digits as there are groups. With one
// group, $12 means group 1 followed by a 2. length includes the $.
func parseCaptureGroupNumber(digits string, groups int) (number, length int) {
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

	subject, err := formatSubjectLikeJava(cert.RawSubject)
	if err != nil {
		return "", err
	}

	// a dot in a pattern matches some of these in Go, but not in Java
	if strings.ContainsAny(subject, "\n\r\u0085\u2028\u2029") {
		return "", errors.New("the certificate's subject has a line break in it")
	}

	for _, rule := range r {
		texts := []string{subject}
		if rule.matchesURIs {
			texts = texts[:0]
			for _, uri := range cert.URIs {
				texts = append(texts, uri.String())
			}
		}

		for _, text := range texts {
			if name, ok := rule.mapToPrincipalName(text); ok {
				return userPrefix + name, nil
			}
		}
	}

	return "", fmt.Errorf("no rule matches the certificate's subject %q", subject)
}

// mapToPrincipalName applies the rule as Kafka does: the pattern must match the whole text, and then each match is
// replaced.
func (r *rule) mapToPrincipalName(text string) (principal string, ruleMatched bool) {
	if r.find == nil {
		return text, true
	}
	if !r.fullMatch.MatchString(text) {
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
	if r.convertCase != nil {
		return r.convertCase(name.String()), true
	}
	return name.String(), true
}
