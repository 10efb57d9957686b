package consumertest

import (
	"regexp"
	"slices"
)

// wording is how a consumer reports finished work when there are no faults.
type wording struct {
	required []string       // words of its message
	lines    int            // that name a record
	seen     map[string]int // in how many of these lines each word is
}

// troubleWord matches the words with which loggers report that work was not done.
var troubleWord = regexp.MustCompile(`(?i)^(warn(ing)?|err(or)?|severe|fatal|fail(ed|ure|ing)?|\w*exception|skip(ped|ping)?|ignor(ed|ing)|dropp(ed|ing))$`)

// newWording takes the words of all lines for the message, and those that most lines have before the id. What follows
// the id is often payload, in which a value may be common without being part of the message.
func newWording(lines []keyLine) wording {
	w := wording{lines: len(lines), seen: map[string]int{}}
	leading := map[string]int{}
	for _, line := range lines {
		for _, word := range line.words {
			w.seen[word]++
		}
		for _, word := range line.lead {
			leading[word]++
		}
	}

	for word, n := range w.seen {
		if n == len(lines) || 4*leading[word] >= 3*len(lines) {
			w.required = append(w.required, word)
		}
	}
	return w
}

// reportsWork reports whether a line has the usual message, and no sign of trouble besides.
func (w wording) reportsWork(line keyLine) bool {
	lacks := func(word string) bool { return !slices.Contains(line.words, word) }
	alarms := func(word string) bool { return w.seen[word] < w.lines && troubleWord.MatchString(word) }
	return !slices.ContainsFunc(w.required, lacks) && !slices.ContainsFunc(line.words, alarms)
}

// reportsWorkInKnownWords reports whether a line reports work, and has no word that is new.
func (w wording) reportsWorkInKnownWords(line keyLine) bool {
	return w.reportsWork(line) && !slices.ContainsFunc(line.words, func(word string) bool { return w.seen[word] == 0 })
}

// typicalLine returns the text of a line in the usual words, or "".
func typicalLine(lines []keyLine) string {
	if i := slices.IndexFunc(lines, newWording(lines).reportsWork); i >= 0 {
		return lines[i].text
	}
	return ""
}
