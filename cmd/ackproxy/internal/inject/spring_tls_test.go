package inject

import "testing"

// The first injection has no chosen variable, so it redirects Spring.
func TestChosenVariableRestoresSpring(t *testing.T) {
	const pod = `
kind: Pod
spec:
  containers:
    - name: app
      env:
        - {name: KAFKA_BOOTSTRAP_SERVERS, value: "a:1"}
        - {name: SPRING_KAFKA_BOOTSTRAP_SERVERS, value: "a:1"}
        - {name: SPRING_KAFKA_SECURITY_PROTOCOL, value: SSL}
        - {name: SPRING_KAFKA_PRODUCER_SECURITY_PROTOCOL, value: SSL}
`

	redirected := mustInject(t, pod).Manifest
	contains(t, describe(t, redirected), "app "+springVariable+"=127.0.0.1:19092")

	values, err := ReadValues(File{Text: []byte("defaultAnnotations: {ackproxy.io/variable: KAFKA_BOOTSTRAP_SERVERS}")})
	if err != nil {
		t.Fatal(err)
	}

	annotated := mustMean(t, redirected)
	ensureChild(ensureChild(annotated, "metadata"), "annotations")["ackproxy.io/variable"] = defaultVariable

	for manifest, options := range map[string]Options{
		pod:                {Values: values},
		string(redirected): {Values: values},
		toJSON(annotated):  {},
	} {
		for range 2 {
			result, err := Manifest([]byte(manifest), options)
			if err != nil {
				t.Fatal(err)
			}
			contains(t, describe(t, result.Manifest), "app "+springVariable+"=a:1",
				"app SPRING_KAFKA_SECURITY_PROTOCOL=SSL")
			manifest = string(result.Manifest)
		}
	}
}
