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
	words := []string{"make", r.target, "ONLY=" + quoteForMake(strings.Join(sortedNames(r.repeat), " "))}
	if flags := os.Getenv("TESTFLAGS"); flags != "" { // a failure can depend on them, as on -count
		flags = strings.ReplaceAll(flags, "-shuffle=on", "-shuffle="+cmp.Or(r.seed, "on"))
		words = append(words, "TESTFLAGS="+quoteForMake(flags))
	}
	return strings.Join(append(words, testEnvAssignments()...), " ") // make exports the variables on its command line
}

var orderFlag = regexp.MustCompile(`(^| )--?(failfast|shuffle|count[= ]([2-9]|1\d))`)

// changesOrder reports whether the flags of "go test" change which tests run before or after a failure.
func changesOrder(args []string) bool {
	return orderFlag.MatchString(strings.Join(args, " "))
}

// testEnvAssignments returns the environment variables that change what tests check, as arguments of make.
func testEnvAssignments() (set []string) {
	for _, variable := range slices.Sorted(slices.Values(os.Environ())) {
		name, value, _ := strings.Cut(variable, "=")
		matters := name == "GOMAXPROCS" || name == "QUICK" || (strings.HasPrefix(name, "E2E_") && name != "E2E_CACHE")
		if matters && value != "" {
			set = append(set, name+"="+quoteForMake(value))
		}
	}
	return set
}

// quoteForMake protects a value from the shell, and from make.
func quoteForMake(text string) string {
	return "'" + strings.NewReplacer("'", `'\''`, "$", "$$").Replace(text) + "'"
}
