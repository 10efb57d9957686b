package testenv

import (
	"os"
	"regexp"
	"slices"
	"strings"
)

// userVariable matches the environment variables that hold a user's own settings, clusters and credentials.
var userVariable = regexp.MustCompile(`^(ACKPROXY_|KAFKA_|AWS_|AZURE_|KUBECONFIG$|KUBERNETES_SERVICE_|HELM_KUBE)`)

// isolatedVariable tells a child of a test that its environment comes from the test, not from the user.
const isolatedVariable = "TEST_ISOLATED"

// Every test that runs ackproxy imports this package, so none can forget to isolate itself. A test binary without the
// flags of "go test" is acting as ackproxy or as a plugin.
func init() {
	runsTests := slices.ContainsFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.") })
	if runsTests && os.Getenv(isolatedVariable) == "" {
		clearUserEnvironment()
	}
}

// clearUserEnvironment hides the user's configuration and credentials from this process and its children.
func clearUserEnvironment() {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if userVariable.MatchString(name) {
			os.Unsetenv(name)
		}
	}

	// Without these variables, the tools would read files in the home directory.
	for _, name := range []string{"KUBECONFIG", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"} {
		os.Setenv(name, os.DevNull)
	}

	os.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	os.Setenv(isolatedVariable, "1")
}
