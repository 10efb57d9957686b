package cli

import (
	"context"
	"os/exec"
	"os/user"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/username"
)

// whoamiTimeout is short, because no command needs the name.
const whoamiTimeout = 10 * time.Second

// pluginUser is nil unless the kubectl plugin has started this process in a pod.
var pluginUser *string

// UsePluginUser makes LookUpUser return the name that the kubectl plugin has sent, even if that is empty: everybody
// shares the pod's own user. Call it before a command runs.
func UsePluginUser(name string) { pluginUser = &name }

// LookUpUser returns who runs the command, as "kubectl auth whoami" or else the operating system says, or "". The name
// is only a claim, and is cleaned by username.Clean. kubectl prepares a call to the command's Kubernetes cluster, and
// is nil if the command uses none.
func LookUpUser(ctx context.Context, kubectl func(ctx context.Context, args ...string) *exec.Cmd) string {
	if pluginUser != nil {
		return username.Clean(*pluginUser)
	}

	if kubectl != nil {
		ctx, cancel := context.WithTimeout(ctx, whoamiTimeout)
		defer cancel()
		out, err := SubprocessOutput(kubectl(ctx, "auth", "whoami", "--output=jsonpath={.status.userInfo.username}"))
		if name := username.Clean(string(out)); err == nil && name != "" {
			return name
		}
	}

	current, err := user.Current()
	if err != nil {
		return ""
	}
	return username.Clean(current.Username)
}
