package celtest

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestPodWithOnlyAnotherVariable(t *testing.T) {
	pod := pods(t, "spec: {containers: [{name: app, env: [{name: KAFKA_BROKERS, value: 'a:1'}]}]}")[0]
	warned, err := install(t).create(pod, labelled)
	if err != nil || pod.Spec.InitContainers != nil || !strings.Contains(fmt.Sprint(warned), "ackproxy.io/variable: KAFKA_BROKERS") {
		t.Errorf("got error %v and %q, want no sidecar and a warning that names the variable", err, warned)
	}
}

// The API server refuses a pod for which an expression exceeds its cost limit.
func TestManyVariables(t *testing.T) {
	s := install(t)
	for first, sidecars := range map[string]int{"KAFKA_BOOTSTRAP_SERVERS": 1, "OTHER": 0} {
		env := []corev1.EnvVar{{Name: first, Value: "a:1,b:1,c:1"}}
		for i := range 300 {
			env = append(env, corev1.EnvVar{Name: fmt.Sprint("SOME_LONG_NAME_OF_A_SETTING_", i), Value: strings.Repeat("x", 100) + ":80"})
		}
		var pod corev1.Pod
		for i := range 5 {
			pod.Spec.Containers = append(pod.Spec.Containers, corev1.Container{Name: fmt.Sprint("c", i), Env: env})
		}
		if _, err := s.create(&pod, labelled); err != nil || len(pod.Spec.InitContainers) != sidecars {
			t.Errorf("with %s: got error %v and %d sidecars, want %d", first, err, len(pod.Spec.InitContainers), sidecars)
		}
	}
}
