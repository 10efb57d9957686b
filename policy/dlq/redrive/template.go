package redrive

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

const (
	// placeholder stands for a number or an id in a template.
	placeholder = "<*>"
	// maxTemplateRunes cuts off stack traces and quoted payloads.
	maxTemplateRunes = 200
	// maxMessageBytes keeps the work small. Ids shrink, so it is more than a template may have.
	maxMessageBytes = 8 * maxTemplateRunes
)

var (
	// compoundIDPattern matches the ids that have several words, of which some may have no digit.
	compoundIDPattern = regexp.MustCompile(
		`[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}|[\w.+-]+@[\w-]+(\.[\w-]+)+`)
	wordPattern = regexp.MustCompile(`[\pL\pN]+`)
	// placeholderRunPattern matches what is left of a date, an address, an amount with its sign, or a list of numbers.
	placeholderRunPattern = regexp.MustCompile(`(\B[-+])?<\*>([-+:.,/_ ]{1,2}<\*>)*`)
)

// messageTemplate returns a message with its numbers and ids replaced by a placeholder, so that the messages of one
// failure are equal. The result is one line of printable text.
func messageTemplate(message string) string {
	text := strings.Map(func(r rune) rune {
		if strconv.IsPrint(r) && r != unicode.ReplacementChar {
			return r
		}
		return ' '
	}, message[:min(len(message), maxMessageBytes)])

	text = strings.Join(strings.Fields(text), " ")
	if strings.ContainsAny(text, "-@") {
		text = compoundIDPattern.ReplaceAllLiteralString(text, placeholder)
	}

	text = wordPattern.ReplaceAllStringFunc(text, func(w string) string {
		if looksLikeNumberOrID(w) {
			return placeholder
		}
		return w
	})

	text = placeholderRunPattern.ReplaceAllLiteralString(text, placeholder)
	if runes := []rune(text); len(runes) > maxTemplateRunes {
		return string(runes[:maxTemplateRunes]) + "..."
	}
	return text
}

// looksLikeNumberOrID reports whether a word is a number or an id. A random id may happen to have no digit. It then has
// only the letters of hexadecimal numbers, or far more capitals than the name of a class.
func looksLikeNumberOrID(w string) bool {
	const minHex, minRandom = 8, 12
	if strings.ContainsFunc(w, unicode.IsDigit) {
		return true
	}
	if len(w) >= minHex && strings.Trim(w, "abcdefABCDEF") == "" {
		return true
	}

	capitals := 0
	for _, r := range w {
		if unicode.IsUpper(r) {
			capitals++
		}
	}
	return len(w) >= minRandom && capitals < len(w) && 3*capitals > len(w)
}

// templateCache spares the regular expressions for messages that differ only in their digits. The zero value is empty.
type templateCache struct {
	byShape map[string]string
	shape   []byte // the latest message, with 0 for each digit
}

// maxCachedTemplates bounds the memory for messages that all differ.
const maxCachedTemplates = 1000

// templateOf returns messageTemplate(message), which treats all digits alike, and keeps none.
func (c *templateCache) templateOf(message string) string {
	c.shape = append(c.shape[:0], message[:min(len(message), maxMessageBytes)]...)
	for i, b := range c.shape {
		if '0' <= b && b <= '9' {
			c.shape[i] = '0'
		}
	}

	template, isCached := c.byShape[string(c.shape)]
	if !isCached {
		if c.byShape == nil || len(c.byShape) == maxCachedTemplates {
			c.byShape = map[string]string{}
		}
		template = messageTemplate(message)
		c.byShape[string(c.shape)] = template
	}
	return template
}
