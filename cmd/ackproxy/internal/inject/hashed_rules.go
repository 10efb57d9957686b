package inject

import (
	"fmt"
	"regexp"
)

// kustomizeHash is the suffix that configMapGenerator gives a name.
var kustomizeHash = regexp.MustCompile(`-[245-9bcdfghkmt]{10}$`)

// hashedRulesWarnings is for a rules ConfigMap that Kustomize has generated. Kustomize does not update annotations.
func (v *visitor) hashedRulesWarnings(annotation, namespace string) []string {
	const remedy = "Create the ConfigMap once, without configMapGenerator: see docs/gitops.md"
	from := caForm.FindStringSubmatch(annotation)
	if from == nil || from[1] != "configmap" {
		return nil
	}

	name := from[2]
	if kustomizeHash.MatchString(name) {
		return []string{fmt.Sprintf("the rules ConfigMap %q has a hashed name, so each new hash ends all pauses. %s",
			name, remedy)}
	}

	for source := range v.sources {
		isHashed := source.name != name && kustomizeHash.ReplaceAllString(source.name, "") == name
		if isHashed && source.kind == "ConfigMap" && source.namespace == namespace {
			return []string{fmt.Sprintf("the sidecar needs the rules ConfigMap %q to start, but the manifest gives it "+
				"a hashed name. %s", name, remedy)}
		}
	}
	return nil
}
