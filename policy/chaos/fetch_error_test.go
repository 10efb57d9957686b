package chaos

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestFetchErrorRules(t *testing.T) {
	t.Parallel()
	for rule, want := range map[string]string{
		"match: {topic: a, acknowledgements: none}, do: {fetch_error: corrupt_message}": "<nil> []",
		"match: {api: Produce}, do: {fetch_error: CORRUPT_MESSAGE}":                     "write api: ShareFetch",
		"match: {offsets: 1..2}, do: {fetch_error: CORRUPT_MESSAGE}":                    "a fetch names no records",
		"do: {fetch_error: CORRUPT_MESSAGE, disconnect: true}":                          "more than one fault",
		"do: {fetch_error: CORRUPT_MESSAGE, delay: 1s}":                                 "a second rule",
		"do: {fetch_error: OFFSET_OUT_OF_RANGE}":                                        "write one of CORRUPT_MESSAGE",
		"do: {fetch_error: OFFSET_OUT_OF_RANGE, force: true}":                           "<nil> [the rule r forces an error",
		"do: {fetch_error: CORRUPT_MESSAGE, force: true}":                               "<nil> []",
		"match: {api: ShareFetch}, do: {error: CORRUPT_MESSAGE}":                        "write fetch_error",
	} {
		s, m := ParseWithPlaces([]byte("rules: [{name: r, " + rule + "}]"))
		if got := fmt.Sprint(m.Err(), s.Warnings()); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", rule, got, want)
		}
	}
}

func TestFetchErrorsAreDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/reference/chaos.md")
	if err != nil {
		t.Fatal(err)
	}

	_, section, _ := strings.Cut(string(page), "## Fetch errors")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, name := range fetchErrors {
		if errorCodesByName[name] == 0 || !strings.Contains(section, "`"+name+"`") {
			t.Errorf("want %s to be an error of Kafka, and to be listed under Fetch errors", name)
		}
	}
}
