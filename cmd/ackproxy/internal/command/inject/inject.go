// Package inject is the command "ackproxy inject".
package inject

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/buildinfo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/inject"
	"github.com/ackproxy/ackproxy/internal/files"
)

// New returns the command.
func New() *cobra.Command {
	var file string
	var options inject.Options
	cmd := &cobra.Command{
		Use:   "inject -f FILE",
		Short: "Add the ackproxy sidecar to a Kubernetes manifest",
		Long: `Print a Kubernetes manifest with ackproxy as a sidecar in its pods. Use it in clusters where you
cannot install the chart ackproxy-inject, which does the same for each new pod. Kubernetes 1.29 to
1.35 is supported.

A pod gets the sidecar if it has one of these:
  the environment variable KAFKA_BOOTSTRAP_SERVERS
  the annotation ackproxy.io/upstream
  the label ackproxy.io/inject: "true"

The label ackproxy.io/inject: "false" keeps the sidecar out. Annotations of the namespace have no
effect here. Pod templates of custom resources, such as a Rollout, count too. A pod that was
injected before gets what its annotations now say, such as a new ackproxy.io/image.

The annotations ackproxy.io/cpu-request, cpu-limit, memory-request and memory-limit set the
resources of the sidecar.

All other values keep their meaning, their order and their comments. In a changed document,
empty lines go, and indentation and quotes may change. What may be wrong, but cannot be told
from the manifest, is a warning on standard error.

Exit status:
  0  the manifest was printed
  1  the file could not be read
  2  the manifest is not valid, or a pod lacks a setting`,
		Example: `  ackproxy inject -f deployment.yaml --image registry.example.com/ackproxy:` + buildinfo.Release + ` | kubectl apply -f -`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if file == "" {
				return cli.Misused("-f is missing: name a manifest, or - for standard input")
			}
			return injectFile(cmd, file, options)
		},
	}
	cmd.Flags().StringVarP(&file, "filename", "f", "", "manifest `FILE`, or - for standard input")
	cmd.Flags().StringVar(&options.Image, "image", "", "`IMAGE` of the sidecar, for pods without the annotation ackproxy.io/image")
	return cmd
}

func injectFile(cmd *cobra.Command, file string, options inject.Options) error {
	in := cmd.InOrStdin()
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return cli.Failed(err)
		}
		defer f.Close()
		in = f
	}
	manifest, err := files.ReadAll(in)
	if err != nil {
		return cli.Failed(fmt.Errorf("%s: %w", file, err))
	}
	result, err := inject.Manifest(manifest, options)
	if err != nil {
		return cli.Misused("%s: %w", file, err)
	}
	for _, warning := range result.Warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), term.Visible("warning: "+file+": "+warning))
	}
	if result.Changed == 0 {
		fmt.Fprintln(cmd.ErrOrStderr(), "ackproxy: nothing to do: no pod names Kafka, or all have the sidecar already")
	}
	_, err = cmd.OutOrStdout().Write(result.Manifest)
	return err
}
