package inject

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestInject(t *testing.T) {
	files := t.TempDir()
	const pod = "kind: Pod\nmetadata: {name: a, labels: {ackproxy.io/inject: \"true\"}}\nspec: {containers: [{name: a, env: [%]}]}\n"
	for name, text := range map[string]string{
		"good":    strings.Replace(pod, "%", "{name: KAFKA_BOOTSTRAP_SERVERS, value: kafka:9092}", 1),
		"lacking": "kind: Service\n---\n" + strings.Replace(pod, "%", "", 1),
		"unsure":  strings.Replace(pod, "env: [%]", "envFrom: [{secretRef: {name: s}}]", 1),
		"none":    "kind: Service # as it is\n",
		"broken":  "kind: [\n",
	} {
		if err := os.WriteFile(filepath.Join(files, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for _, test := range []struct {
		args     string
		status   int
		out, err string
	}{
		{"", 2, "", "-f is missing"},
		{"-f nosuch", 1, "", "nosuch: no such file"},
		{"-f %good", 0, "restartPolicy: Always", ""},
		{"-f %lacking", 2, "", "lacking: line 3: Pod a: the address of Kafka is missing"},
		{"-f %unsure", 0, "restartPolicy: Always", "unsure: line 1: Pod a: the security protocol"},
		{"-f %good --image mine:2", 0, "image: mine:2", ""},
		{"-f %none", 0, "kind: Service # as it is\n", "nothing to do"},
		{"-f %broken", 2, "", "broken: line 1, column 1: "},
		{"-f -", 0, "", "nothing to do"},
	} {
		t.Run(test.args, func(t *testing.T) {
			got := clitest.InProcess(t,
				append([]string{"inject"}, strings.Fields(strings.ReplaceAll(test.args, "%", files+"/"))...)...)
			if got.Status != test.status || !strings.Contains(got.Out, test.out) ||
				!strings.Contains(got.Err, test.err) || test.status != 0 && got.Out != "" {
				t.Errorf("inject: got %+v, want %+v", got, test)
			}
		})
	}
}

func TestOptedOutPodIsNamed(t *testing.T) {
	const pod = `{kind: Pod, metadata: {labels: {ackproxy.io/inject: "false"}}, spec: {containers: [{name: a}]}}`
	if r := clitest.RunWithStdin(pod, "inject", "-f", "-"); r.Status != 0 ||
		!strings.Contains(r.Err, "deploy the output") {
		t.Errorf("got %+v, want to be told that the output removes the sidecar", r)
	}
}
