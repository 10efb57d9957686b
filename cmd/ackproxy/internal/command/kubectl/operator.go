package kubectl

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
)

const (
	operatorName = "ackproxy-operator"

	podStartTimeout  = 3 * time.Minute
	podNoticeDelay   = 15 * time.Second
	podPollInterval  = 500 * time.Millisecond
	podDeleteTimeout = 30 * time.Second

	statusKilled     = 137
	statusTerminated = 143
)

// withOperatorPod runs a pod from the chart's template while use runs. It returns errNotFound without a template.
func (i *invocation) withOperatorPod(ctx context.Context, use func(execTarget) error) error {
	var object struct {
		Template struct {
			Metadata struct{ Labels, Annotations map[string]string }
			Spec     json.RawMessage
		}
	}

	if err := i.getChartObject(ctx, "podtemplates", operatorName, &object); err != nil {
		return err
	}

	template := object.Template
	var spec podSpec
	if err := json.Unmarshal(template.Spec, &spec); err != nil {
		return err
	}

	// The name is chosen here, so that the pod can be deleted even if its creation is interrupted.
	name := operatorName + "-" + strings.ToLower(rand.Text()[:8])
	metadata := map[string]any{
		"name":        name,
		"labels":      template.Metadata.Labels,
		"annotations": template.Metadata.Annotations,
	}

	manifest, err := json.Marshal(map[string]any{
		"apiVersion": "v1",
		"kind":       "Pod",
		"metadata":   metadata,
		"spec":       template.Spec,
	})
	if err != nil {
		return err
	}

	err = i.createPod(ctx, manifest)
	if !errors.Is(err, errForbidden) {
		defer i.deletePod(name)
	}
	if err != nil {
		return err
	}
	if err := i.awaitPod(ctx, name); err != nil {
		return err
	}

	err = use(execTarget{object: "pod/" + name, container: spec.containerNamed("operator")})
	if exit, ok := errors.AsType[*cli.ExitError](err); ok &&
		(exit.Status == statusKilled || exit.Status == statusTerminated) {
		exit.Err = errors.New(
			"the command was stopped (check the chart's operator.deadlineSeconds and operator.resources)")
	}
	return err
}

// createPod keeps kubectl's standard input open until the whole manifest is written. Otherwise, a kubectl that exits
// early would raise SIGPIPE in this process, and that signal counts as an interrupt.
func (i *invocation) createPod(ctx context.Context, manifest []byte) error {
	reader, writer, err := os.Pipe()
	if err != nil {
		return err
	}
	defer reader.Close()

	go func() {
		defer writer.Close()
		_, _ = writer.Write(manifest) // kubectl refuses an incomplete manifest
	}()

	create := i.kubectlCmd(ctx, i.chartNamespace, "create", "--filename=-")
	create.Stdin = reader
	_, err = runKubectl(create, i.describeInChartNamespace("create pods"))

	_, _ = io.Copy(io.Discard, reader) // what kubectl has not read
	return err
}

func (i *invocation) deletePod(name string) {
	signal.Ignore(os.Interrupt) // kubectl inherits this, so a second Ctrl-C does not leave the pod behind
	ctx, cancel := context.WithTimeout(context.Background(), podDeleteTimeout)
	defer cancel()

	deletion := i.kubectlCmd(ctx, i.chartNamespace, "delete", "pod", name, "--ignore-not-found", "--wait=false")
	if _, err := runKubectl(deletion, i.describeInChartNamespace("delete pods")); err != nil {
		fmt.Fprintf(os.Stderr, "warning: %v. The pod runs until its deadline. Delete it with: %s\n",
			err, i.suggestKubectlCommand("delete", "pod", name))
	}
}

type podStatus struct {
	Phase             string
	ContainerStatuses []struct {
		State struct {
			Waiting    struct{ Reason, Message string }
			Terminated struct{ ExitCode int }
		}
	}
}

// startFailure returns why a pod will not start, or nil.
func (s *podStatus) startFailure() error {
	for _, status := range s.ContainerStatuses {
		if status.State.Terminated.ExitCode == cli.StatusUsage {
			return errOldImage
		}
		waiting := status.State.Waiting
		if strings.Contains(waiting.Reason, "Err") || strings.Contains(waiting.Reason, "Image") {
			return fmt.Errorf("%s: %s (check the chart's image, imagePullSecrets and envFrom)",
				waiting.Reason, term.Visible(waiting.Message))
		}
	}
	return nil
}

func (i *invocation) awaitPod(ctx context.Context, name string) error {
	notice := time.AfterFunc(podNoticeDelay, func() {
		fmt.Fprintf(os.Stderr, "waiting up to %v for the pod to start (see: %s)\n",
			podStartTimeout, i.suggestKubectlCommand("events", "--for", "pod/"+name))
	})
	defer notice.Stop()

	deadline := time.Now().Add(podStartTimeout)
	for {
		var pod struct{ Status podStatus }
		err := i.getChartObject(ctx, "pods", name, &pod)
		if err == nil {
			err = pod.Status.startFailure()
		}

		switch phase := pod.Status.Phase; {
		case err != nil: // not wrapped, because errNotFound stands for a missing template
			return fmt.Errorf("the pod %s has not started: %v", name, err)
		case phase == "Running":
			return nil
		case phase != "Pending" || time.Now().After(deadline):
			return fmt.Errorf("the pod %s has not started: it is %s (see: %s)",
				name, phase, i.suggestKubectlCommand("events", "--for", "pod/"+name))
		}
		time.Sleep(podPollInterval)
	}
}
