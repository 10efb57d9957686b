package suggest

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"

	"github.com/ackproxy/ackproxy/internal/util/shell"
)

// DemoDir begins the name of the directory in which a demo has a link to this program.
const DemoDir = "ackproxy-demo-"

// Program is how a shell starts ackproxy. The zero value finds it in PATH.
type Program string

// ProgramAt returns the program with a path.
func ProgramAt(path string) Program { return Program(shell.Quote(path)) }

// Command returns the command line with these arguments.
func (p Program) Command(args ...string) string {
	if kubectl != nil && p == kubectl.programWithFlags() {
		args = kubectl.restoreUserArguments(args)
	}

	words := []string{cmp.Or(string(p), "ackproxy")}
	for _, arg := range args {
		words = append(words, shell.Quote(arg))
	}
	return strings.Join(words, " ")
}

// ThisProgram repeats the two ways to start ackproxy before it is installed: the link of a demo, and "go run" in a
// checkout. It also repeats the kubectl plugin.
func ThisProgram() Program {
	if kubectl != nil {
		return kubectl.programWithFlags()
	}
	return programFromExecutablePath(os.Args[0])
}

func programFromExecutablePath(path string) Program {
	if strings.HasPrefix(filepath.Base(filepath.Dir(path)), DemoDir) {
		return ProgramAt(path)
	}
	const source = "./cmd/ackproxy"
	if strings.TrimSuffix(filepath.Base(path), ".exe") == "ackproxy" && strings.Contains(path, "go-build") {
		if _, err := os.Stat(source + "/main.go"); err == nil {
			return "go run " + source
		}
	}
	return ""
}
