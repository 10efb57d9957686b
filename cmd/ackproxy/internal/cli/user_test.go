package cli

import (
	"context"
	"os/exec"
	"os/user"
	"strings"
	"testing"
)

func TestLookUpUser(t *testing.T) {
	t.Parallel()
	osUser := ""
	if current, err := user.Current(); err == nil {
		osUser = current.Username
	}

	for script, want := range map[string]string{
		"echo oidc:alice@example.com":      "oidc:alice@example.com",
		`printf 'a\033[2J\nb'`:             "a[2Jb",
		"echo " + strings.Repeat("€", 100): strings.Repeat("€", 42),
		"echo unknown command; exit 1":     osUser,
		"true":                             osUser,
	} {
		kubectl := func(ctx context.Context, _ ...string) *exec.Cmd {
			return exec.CommandContext(ctx, "sh", "-c", script)
		}
		if got := LookUpUser(t.Context(), kubectl); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}
