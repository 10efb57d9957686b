package inject

import (
	"fmt"
	"strings"
	"testing"
)

func TestValuesWithMergeKeys(t *testing.T) {
	const probe = "startupProbe: &probe {periodSeconds: 7, timeoutSeconds: 3}\n"
	read := func(text string) (*Values, error) {
		return ReadValues(File{Name: "v.yaml", Text: []byte(probe + text)})
	}

	for _, source := range []string{"*probe", "[*probe, {periodSeconds: 8}]", "{<<: *probe}"} {
		values, err := read("livenessProbe: {<<: " + source + ", timeoutSeconds: 4}")
		if err != nil {
			t.Fatalf("%s: got %v, want no error", source, err)
		}
		got := childObject(values.merged, "livenessProbe")
		if fmt.Sprint(got["periodSeconds"], "/", got["timeoutSeconds"]) != "7/4" {
			t.Errorf("%s: got %v, want the merged period 7 and the own timeout 4", source, got)
		}
	}

	for text, want := range map[string]string{
		"image: {<<: *probe}":    "image.periodSeconds: unknown key",
		"image: {<<: 5}":         "only mappings can be merged",
		"image: &own {<<: *own}": "v.yaml:2",
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
