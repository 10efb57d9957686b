// Package clitest runs commands for their tests: in the test's process, or as a process of their own.
package clitest

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/testkit"
	_ "github.com/ackproxy/ackproxy/internal/testkit/testenv" // hides the user's configuration
)

// newRoot returns the command tree under test.
var newRoot func() *cobra.Command

// Main is the TestMain of a package whose tests use these commands.
func Main(m *testing.M, commands ...func() *cobra.Command) {
	MainOf(m, func() *cobra.Command {
		root := &cobra.Command{Use: "ackproxy", SilenceUsage: true, SilenceErrors: true}
		for _, command := range commands {
			root.AddCommand(command())
		}
		return root
	})
}

// MainOf can run the test binary as ackproxy, or as a plugin. So tests can use real processes, with exit statuses,
// signals and pipes.
func MainOf(m *testing.M, root func() *cobra.Command) {
	newRoot = root
	if len(os.Args) > 1 && os.Args[1] == PluginArg {
		ServePlugin()
	}

	// the second is a stock plugin
	if os.Getenv("TEST_AS_ACKPROXY") != "" || (len(os.Args) > 1 && os.Args[1] == "plugins") {
		os.Exit(Execute(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
	}

	// Commands print local times, and tests compare them with fixed text.
	time.Local = time.UTC
	os.Setenv("TZ", "UTC")
	testkit.Parallelism(4)
	os.Exit(m.Run())
}

// Execute runs one command line and returns its exit status.
func Execute(args []string, in io.Reader, out, errs io.Writer) int {
	return cli.Execute(newRoot(), args, in, out, errs)
}

// packageDir is read at the start, because tests change the working directory.
var packageDir, _ = os.Getwd()

// Path returns the absolute path of a file of the repository.
func Path(name string) string {
	root := packageDir[:strings.LastIndex(packageDir, filepath.Join("cmd", "ackproxy"))]
	return filepath.Join(root, name)
}
