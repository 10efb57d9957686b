package main

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
)

func TestCompletion(t *testing.T) {
	t.Parallel()
	for shell, want := range map[string]int{"bash": 0, "zsh": 0, "fish": 0, "powershell": 0, "csh": 2, "": 2} {
		var out, diagnostics strings.Builder
		status := cli.Execute(newRootCmd(), strings.Fields("completion "+shell), strings.NewReader(""),
			&out, &diagnostics)
		if status != want || strings.Contains(out.String(), "# "+shell+" completion") != (want == 0) {
			t.Errorf("completion %q: got status %d, want %d and a script only on success: %.80s%s",
				shell, status, want, &out, &diagnostics)
		}
	}
}
