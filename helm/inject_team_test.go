package helm

import (
	"os"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const platformValues = "--set=audit.topic=audit,deadLetters.enabled=true,monitoring.enabled=true," +
	"live.enabled=true,live.kafkaClient.secret=reader,operator.enabled=true,operator.kafkaClient.secret=platform"

func TestTeamReleaseHasOnlyItsOperator(t *testing.T) {
	testenv.Needs(t, "Helm")
	shared := t.TempDir() + "/shared.yaml"
	const sharedUser = "operator: {cluster: {bootstrap: [kafka:9092], sasl: {mechanism: PLAIN, username: shared-user}}}"
	if err := os.WriteFile(shared, []byte(sharedUser), 0o600); err != nil {
		t.Fatal(err)
	}
	out, diag, err := injected(t, "--values", "golden/inject/values/all.yaml", "--values", shared,
		"--values", "../deploy/kubernetes/team-values.yaml")
	if strings.Contains(out, "shared-user") {
		t.Errorf("got the shared operator's user, want only the team's:\n%s", out)
	}
	if err != nil || strings.Count(out, "\nkind: ") != 1 || !strings.Contains(out, `secretName: "ackproxy-operator"`) {
		t.Errorf("got %v, %s and\n%s\nwant one PodTemplate with the team's Secret", err, diag, out)
	}
}

func TestChartPodsTakeSchedulingAndMetadata(t *testing.T) {
	testenv.Needs(t, "Helm")
	out, diag, err := injected(t, platformValues, "--set=nodeSelector.pool=my-pool,tolerations[0].key=my-taint",
		`--set=podLabels.a=my-label,podAnnotations.a=my-annotation,podLabels.app\.kubernetes\.io/name=my-name`)
	if err != nil {
		t.Fatalf("%v\n%s", err, diag)
	}
	for text, want := range map[string]int{"my-pool": 3, "my-taint": 3, "my-label": 3, "my-annotation": 3, "my-name": 0} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("%s is in %d pods, want %d", text, got, want)
		}
	}
}
