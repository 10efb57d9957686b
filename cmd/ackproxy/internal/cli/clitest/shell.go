package clitest

import (
	"os/exec"
	"strings"
	"testing"
)

// Suggested returns the arguments of each ackproxy command that has a line of its own in an output, as a shell reads
// them.
func Suggested(t *testing.T, output string) (commands [][]string) {
	t.Helper()
	for line := range strings.Lines(output) {
		args, ok := strings.CutPrefix(line, "  ackproxy ")
		if !ok {
			continue
		}
		words, err := exec.Command("bash", "-c", `printf '%s\0' `+args).Output()
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		commands = append(commands, strings.Split(strings.TrimSuffix(string(words), "\x00"), "\x00"))
	}

	return commands
}
