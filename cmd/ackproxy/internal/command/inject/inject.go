// Package inject is the command "ackproxy inject".
package inject

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/buildinfo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/inject"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// New returns the command.
func New() *cobra.Command {
	var file string
	var valuesFiles []string
	var options inject.Options
	cmd := &cobra.Command{
		Use:   "inject -f FILE",
		Short: "Add the ackproxy sidecar to a Kubernetes manifest",
		Long: `Print a Kubernetes manifest with ackproxy as a sidecar in its pods. Use it on Kubernetes 1.29 to
1.35. From 1.36 on, the chart ackproxy-inject does the same for each new pod.

--values takes the values file of that chart, and gives the same sidecar: with its audit topic, dead
letters, credentials, CA and user. The chart still provides the web UI and the alerts.

A pod gets the sidecar if it has one of these:
  the environment variable KAFKA_BOOTSTRAP_SERVERS
  the annotation ackproxy.io/upstream
  the label ackproxy.io/inject: "true"

Annotations of the namespace have no effect here: use the value defaultAnnotations. Pod templates of
custom resources, such as a Rollout, count too.

A pod that was injected before gets what its annotations now say, such as a new ackproxy.io/image.
With --values, its sidecar is recreated. The label ackproxy.io/inject: "false" keeps the sidecar
out, or removes it and restores the variables of the application.

The annotations ackproxy.io/cpu-request, cpu-limit, memory-request and memory-limit set the
resources of the sidecar.

All other values keep their meaning, their order and their comments. In a changed document,
empty lines are removed, and indentation and quotes may change. Possible problems that the manifest
alone cannot confirm are printed as warnings on standard error.

Exit codes:
  0  the manifest was printed
  1  a file could not be read
  2  the manifest or the values are not valid, or a setting of a pod is missing or wrong`,
		Example: `  ackproxy inject -f deployment.yaml --image registry.example.com/ackproxy:` + buildinfo.Release +
			` | kubectl apply -f -
  kubectl kustomize . | ackproxy inject -f - --values values.yaml | kubectl apply --server-side -f -`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if file == "" {
				return cli.UsageErrorf("-f is missing: name a manifest, or - for standard input")
			}
			var err error
			if options.Values, err = readValues(cmd, valuesFiles); err != nil {
				return err
			}
			return injectFile(cmd, file, options)
		},
	}

	cmd.Flags().StringVarP(&file, "filename", "f", "", "manifest `FILE`, or - for standard input")
	cmd.Flags().StringVar(&options.Image, "image", "",
		"`IMAGE` of the sidecar, for pods without the annotation ackproxy.io/image")
	cmd.Flags().StringArrayVar(&valuesFiles, "values", nil,
		"values `FILE` of the chart ackproxy-inject; can be repeated, and a later one overrides")
	return cmd
}

// readValues returns nil if there are no files.
func readValues(cmd *cobra.Command, names []string) (*inject.Values, error) {
	if len(names) == 0 {
		return nil, nil
	}

	var all []inject.File
	for _, name := range names {
		text, err := readFile(name)
		if err != nil {
			return nil, cli.Failed(fmt.Errorf("--values: %w", err))
		}
		all = append(all, inject.File{Name: name, Text: text})
	}

	values, err := inject.ReadValues(all...)
	if err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			cmd.PrintErrln(term.Visible(line))
		}
		return nil, &cli.ExitError{Status: cli.StatusUsage}
	}
	return values, nil
}

// readFile also reads pipes, as in --values <(helm get values inject -o yaml).
func readFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := files.ReadAll(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}

func injectFile(cmd *cobra.Command, file string, options inject.Options) error {
	var manifest []byte
	var err error
	if file == "-" {
		manifest, err = files.ReadAll(cmd.InOrStdin())
	} else {
		manifest, err = readFile(file)
	}
	if err != nil {
		return cli.Failed(err)
	}

	result, err := inject.Manifest(manifest, options)
	if err != nil {
		return cli.UsageErrorf("%s: %w", file, err)
	}

	for _, warning := range result.Warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), term.Visible("warning: "+file+": "+warning))
	}

	switch {
	case result.Changed > 0:
	case result.OptedOut > 0: // the deployed pods may still have a sidecar
		cmd.PrintErrln(`ackproxy: pods with the label ackproxy.io/inject: "false" get no sidecar; deploy the output to remove theirs`)
	default:
		fmt.Fprintln(cmd.ErrOrStderr(), "ackproxy: nothing to do: no pod names Kafka, or all have the sidecar already")
	}

	_, err = cmd.OutOrStdout().Write(result.Manifest)
	return err
}
