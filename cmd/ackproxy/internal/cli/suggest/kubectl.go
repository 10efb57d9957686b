package suggest

import (
	"regexp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/util/shell"
)

const kubectlProgram = "kubectl ackproxy"

// Kubectl describes the shell of a user who has started this process through the kubectl plugin.
type Kubectl struct {
	Flags        []string `json:"flags,omitempty"`   // the plugin's flags, such as --context and its value
	StreamedFile string   `json:"records,omitempty"` // the user's file that arrives as --records - or --value-file -
}

// kubectl is nil unless the plugin has started this process.
var kubectl *Kubectl

// ClusterFlags say where Kafka or a proxy is. The plugin takes that from the chart, and refuses them.
var ClusterFlags = []string{"--from", "--source", "--upstream", "--bootstrap", "--bootstrap-server", "--admin"}

// UseKubectl makes all suggested commands use the plugin. Call it before a command runs.
func UseKubectl(k Kubectl) { kubectl = &k }

// ViaKubectl reports whether suggested commands use the plugin, which finds the cluster and the rules itself.
func ViaKubectl() bool { return kubectl != nil }

func (k *Kubectl) programWithFlags() Program {
	words := []string{kubectlProgram}
	for _, flag := range k.Flags {
		words = append(words, shell.Quote(flag))
	}
	return Program(strings.Join(words, " "))
}

// restoreUserArguments undoes what the plugin has done to a command line.
func (k *Kubectl) restoreUserArguments(args []string) (kept []string) {
	for i := 0; i < len(args); i++ {
		isNextStdin := i+1 < len(args) && args[i+1] == "-"
		switch arg := args[i]; {
		case arg == "--":
			return append(kept, args[i:]...)
		case arg == "--context" || slices.Contains(ClusterFlags, arg):
			i++
		case k.StreamedFile != "" && (arg == "--records" || arg == "--value-file") && isNextStdin:
			kept = append(kept, Flag(arg, k.StreamedFile)...)
			i++
		default:
			kept = append(kept, arg)
		}
	}

	return kept
}

// BesideScript runs a command with the disk and the credentials of a sidecar.
const BesideScript = "deploy/kubernetes/beside.sh NAMESPACE/POD"

var mentionedCommand = regexp.MustCompile(`(kubectl |-n |namespace |context |\ban |[/-])?\backproxy ` +
	`(validate --online|validate --rules|dlq refused|audit export|audit verify|` +
	`report|explain|status|tail|dlq|pause|resume|rules|validate)\b`)

// InText makes the commands that a sentence mentions work in the shell of the plugin's user.
func InText(text string) string {
	if kubectl == nil {
		return text
	}

	return mentionedCommand.ReplaceAllStringFunc(text, func(mention string) string {
		switch command, isBare := strings.CutPrefix(mention, "ackproxy "); {
		case !isBare, command == "validate --rules": // that reads a local file
			return mention
		case command == "validate --online", command == "dlq refused":
			// The plugin would check the web UI's user, and pass while a sidecar cannot write its dead letters.
			return BesideScript + " " + command
		default:
			return string(kubectl.programWithFlags()) + " " + command
		}
	})
}

var quotedOrPlain = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[^"]+`)

// InSentence is like InText for a sentence that has names in double quotes. Clients choose those names, so they stay as
// they are.
func InSentence(text string) string {
	if kubectl == nil {
		return text
	}

	return quotedOrPlain.ReplaceAllStringFunc(text, func(part string) string {
		if strings.HasPrefix(part, `"`) {
			return part
		}
		return InText(part)
	})
}
