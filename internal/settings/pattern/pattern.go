// Package pattern implements the patterns with which rules name groups, topics, principals and so on. * matches any
// text, and ? matches any one character. The package also finds patterns that can never match, so that a useless rule
// is refused instead of silently ignored.
package pattern

import "unicode/utf8"

// Pattern is a text with wildcards. The empty pattern matches only the empty text.
type Pattern string

// All matches every text.
const All Pattern = "*"

// Match reports whether the pattern matches the whole text. Its cost is at most proportional to the product of both
// lengths.
func (p Pattern) Match(text string) bool {
	// position after the last star; where in the text the part after that star was last tried
	star := -1
	again := 0
	at := 0
	for i := 0; i < len(text); {
		if at < len(p) && p[at] == '*' {
			at++
			star = at
			again = i
			continue
		}

		if at < len(p) {
			_, width := utf8.DecodeRuneInString(text[i:])
			if p[at] == '?' {
				at = at + 1
				i = i + width
				continue
			}
			if p[at] == text[i] {
				at = at + 1
				i = i + 1
				continue
			}
		}

		if star < 0 {
			return false
		}

		_, width := utf8.DecodeRuneInString(text[again:])
		again += width
		at = star
		i = again
	}

	for at < len(p) && p[at] == '*' {
		at++
	}
	return at == len(p)
}

// Meets reports whether some text matches both patterns.
func (p Pattern) Meets(q Pattern) bool { return p.overlapsOrCovers(q, false) }

// Covers reports whether p matches everything that q matches. It may return false by mistake if both have several
// wildcards in a row.
func (p Pattern) Covers(q Pattern) bool {
	return p == All || (p.Match(string(q)) && p.overlapsOrCovers(q, true)) // Match is much cheaper, and rules out most
}

// overlapsOrCovers reports whether the two patterns can be matched against each other. A star may match any part of the
// other pattern. If covers is true, only the wildcards of p count, and the wildcards of q are treated as characters.
func (p Pattern) overlapsOrCovers(q Pattern, mustCover bool) bool {
	a := []rune(p)
	b := []rune(q)
	ends := make([][]bool, len(a)+1) // ends[i][j]: the first i characters of a match the first j of b
	for i := range ends {
		ends[i] = make([]bool, len(b)+1)
		for j := range ends[i] {
			var x, y rune // the last character of each part
			if i > 0 {
				x = a[i-1]
			}
			if j > 0 {
				y = b[j-1]
			}

			star := x == '*' || (y == '*' && !mustCover)
			questionMarkMatches := (x == '?' && (y != '*' || !mustCover)) || (y == '?' && !mustCover)
			charsMatch := x == y || questionMarkMatches
			matchesWithOneLess := (i > 0 && ends[i-1][j]) || (j > 0 && ends[i][j-1])
			prefixesMatch := i > 0 && j > 0 && ends[i-1][j-1]
			ends[i][j] = i+j == 0 || (star && matchesWithOneLess) || (charsMatch && prefixesMatch)
		}
	}

	return ends[len(a)][len(b)]
}
