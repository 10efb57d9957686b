package inject

import (
	"slices"
	"strings"
)

const (
	// safeToEvict lists volumes, with commas and without spaces. Any other emptyDir keeps the cluster autoscaler from removing the node.
	safeToEvict = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"
	// markedAnnotation says that the injection has put the state volume in that list. An entry of the user is never removed.
	markedAnnotation = "ackproxy.io/marked-safe-to-evict"
)

// markSafeToEvict lists the state volume, unless it can hold the only copy of a dead letter. Any mention of dlq counts,
// because the admission policy cannot parse YAML, and a plugin can have any path.
func (p *pod) markSafeToEvict() {
	mayKeepDeadLetters := strings.Contains(p.said("config")+p.setting("ACKPROXY_EXTRA_POLICY"), "dlq")
	if mayKeepDeadLetters || last(named(p.spec["volumes"], stateVolume))["emptyDir"] == nil {
		p.unmarkSafeToEvict()
		return
	}
	if volumes := p.safeVolumes(); !slices.Contains(volumes, stateVolume) {
		p.annotate(safeToEvict, strings.Join(append(volumes, stateVolume), ","))
		p.annotate(markedAnnotation, "true")
	}
}

func (p *pod) unmarkSafeToEvict() {
	if p.ownAnnotations()[markedAnnotation] == nil {
		return
	}
	others := slices.DeleteFunc(p.safeVolumes(), func(volume string) bool { return volume == stateVolume })
	p.annotate(safeToEvict, strings.Join(others, ","))
	p.annotate(markedAnnotation, "")
}

func (p *pod) safeVolumes() []string {
	list := text(p.ownAnnotations(), safeToEvict)
	if list == "" {
		return nil
	}
	return strings.Split(list, ",")
}
