package inject

import (
	"slices"
	"strings"
)

const (
	// safeToEvict lists volumes, with commas and without spaces. Any other emptyDir keeps the cluster autoscaler from
	// removing the node.
	safeToEvict = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"
	// markedAnnotation says that the injection has put the state volume in that list. An entry of the user is never
	// removed.
	markedAnnotation = "ackproxy.io/marked-safe-to-evict"
)

// markSafeToEvict lists the state volume, unless it can hold the only copy of a dead letter. Any mention of dlq counts,
// because the admission policy cannot parse YAML, and a plugin can have any path.
func (p *pod) markSafeToEvict() {
	mayKeepDeadLetters := strings.Contains(p.ackproxyAnnotation("config")+p.sidecarEnv("ACKPROXY_EXTRA_POLICY"), "dlq")
	if mayKeepDeadLetters || lastOrNil(filterByName(p.spec["volumes"], stateVolume))["emptyDir"] == nil {
		p.unmarkSafeToEvict()
		return
	}
	if volumes := p.safeToEvictVolumes(); !slices.Contains(volumes, stateVolume) {
		p.setAnnotation(safeToEvict, strings.Join(append(volumes, stateVolume), ","))
		p.setAnnotation(markedAnnotation, "true")
	}
}

func (p *pod) unmarkSafeToEvict() {
	if p.templateAnnotations()[markedAnnotation] == nil {
		return
	}
	others := slices.DeleteFunc(p.safeToEvictVolumes(), func(volume string) bool { return volume == stateVolume })
	p.setAnnotation(safeToEvict, strings.Join(others, ","))
	p.setAnnotation(markedAnnotation, "")
}

func (p *pod) safeToEvictVolumes() []string {
	list := stringField(p.templateAnnotations(), safeToEvict)
	if list == "" {
		return nil
	}
	return strings.Split(list, ",")
}
