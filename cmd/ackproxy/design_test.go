package main

import (
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"unicode"
)

// A rename compiles even if docs/design.md still has the old name.
func TestDesignNamesExist(t *testing.T) {
	t.Parallel()
	read := func(file string) string {
		text, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}

	words := map[string]bool{}
	isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	for _, file := range repositoryFiles(t, func(file string) bool { return path.Ext(file) == ".go" }) {
		for word := range strings.FieldsFuncSeq(read(file), isSeparator) {
			words[word] = true
		}
	}

	camelCase := regexp.MustCompile("[`.](\\w*[a-z][A-Z]\\w*)`")
	matches := camelCase.FindAllStringSubmatch(read("docs/design.md"), -1)
	if len(matches) == 0 {
		t.Fatal("found no Go names in docs/design.md, want some")
	}
	for _, match := range matches {
		if !words[match[1]] {
			t.Errorf("docs/design.md names %s, want a name that the code has", match[1])
		}
	}
}
