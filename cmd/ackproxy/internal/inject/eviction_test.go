package inject

import "testing"

func TestDeadLettersEndOnlyOurOwnMark(t *testing.T) {
	for _, usersList := range []string{"", "cache", "cache,ackproxy-state"} {
		pod := "kind: Pod\nmetadata: {annotations: {" + safeToEvict + ": '" + usersList + "'}}\nspec: " + podSpec
		marked := mustInject(t, pod).Manifest
		annotated := mustMean(t, marked)
		annotations := childObject(childObject(annotated, "metadata"), "annotations")
		contains(t, stringField(annotations, safeToEvict), usersList, stateVolume)

		annotations["ackproxy.io/config"] = "policies: [{name: a, builtin: dlq}]"
		for how, r := range map[string]Result{
			"at once":              injectWith(t, pod, "deadLetters: {enabled: true}"),
			"later, by values":     injectWith(t, string(marked), "deadLetters: {enabled: true}"),
			"later, by annotation": mustInject(t, toJSON(annotated)),
		} {
			got := stringField(childObject(childObject(mustMean(t, r.Manifest), "metadata"), "annotations"),
				safeToEvict)
			if got != usersList {
				t.Errorf("with dlq %s, the list is %q, want %q", how, got, usersList)
			}
		}
	}
}
