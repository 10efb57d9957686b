package main

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strings"
)

// repeatCommand returns the command that repeats what has failed.
func (r *report) repeatCommand() string {
	words := []string{"make", r.target, "ONLY=" + quote(strings.Join(sortedNames(r.repeat), " "))}
	if flags := os.Getenv("TESTFLAGS"); flags != "" { // a failure can depend on them, as on -count
		flags = strings.ReplaceAll(flags, "-shuffle=on", "-shuffle="+cmp.Or(r.seed, "on"))
		words = append(words, "TESTFLAGS="+quote(flags))
	}
	return strings.Join(append(words, variables()...), " ") // make exports the variables on its command line
}

var orderFlag = regexp.MustCompile(`(^| )--?(failfast|shuffle|count[= ]([2-9]|1\d))`)

// changesOrder reports whether the flags of "go test" change which tests run before or after a failure.
func changesOrder(args []string) bool {
	return orderFlag.MatchString(strings.Join(args, " "))
}

// variables returns the environment variables that change what tests check, as arguments of make.
func variables() (set []string) {
	for _, variable := range slices.Sorted(slices.Values(os.Environ())) {
		name, value, _ := strings.Cut(variable, "=")
		matters := name == "GOMAXPROCS" || name == "QUICK" || strings.HasPrefix(name, "E2E_") && name != "E2E_CACHE"
		if matters && value != "" {
			set = append(set, name+"="+quote(value))
		}
	}
	return set
}

// quote protects a value from the shell, and from make.
func quote(text string) string {
	return "'" + strings.NewReplacer("'", `'\''`, "$", "$$").Replace(text) + "'"
}
