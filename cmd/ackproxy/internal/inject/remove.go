package inject

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// originalAnnotation has the application's variables that cannot be worked out from the sidecar, as JSON: by container
// and variable, the entry of env, or null if there was none.
const originalAnnotation = "ackproxy.io/original-env"

var (
	plainProtocol = regexp.MustCompile(`(?i)^(sasl[_-]?)?plaintext$`)
	withTLS       = strings.NewReplacer("PLAINTEXT", "SSL", "plaintext", "ssl", "Plaintext", "Ssl")
)

// removeSidecar removes an injected sidecar, and connects the application to Kafka again. Pull secrets stay, because
// the application may need them too.
func (p *pod) removeSidecar() (warnings []string) {
	if !p.alreadyInjected {
		return nil
	}

	var recorded object
	// without it, inferOriginalEnv recovers most variables
	_ = json.Unmarshal([]byte(stringField(p.annotations, originalAnnotation)), &recorded)
	for _, c := range p.containers {
		original := p.inferOriginalEnv(c)
		maps.Copy(original, childObject(recorded, stringField(c, "name")))
		for _, name := range slices.Sorted(maps.Keys(original)) {
			p.restoreEnvEntry(c, name, childObject(original, name))
		}
		for _, e := range objectList(c["env"]) {
			if stringField(e, "value") == p.sidecarAddress() {
				warnings = append(warnings, "the sidecar was removed, but "+stringField(e, "name")+
					" still has its address. Set it to the address of Kafka")
			}
		}
	}

	if p.usesHostAliases {
		removeFromList(p.spec, "hostAliases", func(alias object) bool { return equalJSON(alias, p.hostAlias()) })
	}

	removeFromList(p.spec, "initContainers", nameMatcher("ackproxy"))
	for _, mount := range objectList(p.sidecar["volumeMounts"]) {
		name := stringField(mount, "name")
		if strings.HasPrefix(name, "ackproxy-") && !p.isVolumeMounted(name) {
			removeFromList(p.spec, "volumes", nameMatcher(name))
		}
	}

	p.unmarkSafeToEvict()
	p.setOriginalEnvAnnotation(nil)
	return warnings
}

// isVolumeMounted reports whether a container of the pod uses a volume.
func (p *pod) isVolumeMounted(volume string) bool {
	all := append(objectList(p.spec["initContainers"]), p.containers...)
	return slices.ContainsFunc(all, func(c object) bool {
		return lastOrNil(filterByName(c["volumeMounts"], volume)) != nil
	})
}

// inferOriginalEnv returns the entries of env with which a container reaches the sidecar's brokers itself, by name. nil
// stands for a variable that comes by envFrom.
func (p *pod) inferOriginalEnv(c object) object {
	original := object{}
	fromEnvFrom := p.upstreamComesFromEnvFrom()
	if fromEnvFrom {
		original[p.bootstrapVariable] = nil
	} else if e := lastOrNil(p.findSidecarUpstreamEnvEntries()); e != nil {
		e = deepCopy(e).(object)
		e["name"] = p.bootstrapVariable
		original[p.bootstrapVariable] = e
	}

	for _, e := range objectList(c["env"]) {
		name := stringField(e, "name")
		if !p.isProtocolVariable(name) || (p.bootstrapEntry(c) == nil && !p.usesHostAliases) {
			continue
		}
		if p.ackproxyAnnotation("protocol") != "" {
			original[name] = object{"name": name, "value": p.ackproxyAnnotation("protocol")}
		} else if p.usesUpstreamTLS() {
			original[name] = object{"name": name, "value": withTLS.Replace(stringField(e, "value"))}
		}
	}

	return original
}

// restoreEnvEntry puts a variable's original entry back, or removes the variable if that is nil. A value that the user
// has written since the injection stays.
func (p *pod) restoreEnvEntry(c object, name string, original object) {
	injected := func(e object) bool {
		return stringField(e, "name") == name &&
			(stringField(e, "value") == p.sidecarAddress() || plainProtocol.MatchString(stringField(e, "value")))
	}
	if original == nil {
		removeFromList(c, "env", injected)
		return
	}

	for _, e := range objectList(c["env"]) {
		if injected(e) {
			clear(e)
			maps.Copy(e, deepCopy(original).(object))
		}
	}
}

// saveOriginalEnv stores in an annotation the variables of the template original that removeSidecar could not infer.
func (p *pod) saveOriginalEnv(original object) {
	if !p.alreadyInjected {
		return
	}

	p.setOriginalEnvAnnotation(nil)
	undone := p.withTemplate(deepCopy(p.template).(object))
	undone.removeSidecar()

	differences := object{}
	for i, was := range objectList(childObject(original, "spec")["containers"]) {
		for _, e := range objectList(p.containers[i]["env"]) {
			name := stringField(e, "name")
			want := lastOrNil(filterByName(was["env"], name))
			if !equalJSON(want, lastOrNil(filterByName(undone.containers[i]["env"], name))) {
				ensureChild(differences, stringField(was, "name"))[name] = want
			}
		}
	}

	p.setOriginalEnvAnnotation(differences)
}

// setOriginalEnvAnnotation writes originalAnnotation, or removes it if there is nothing to save.
func (p *pod) setOriginalEnvAnnotation(variables object) {
	if len(variables) == 0 {
		p.setAnnotation(originalAnnotation, "")
		return
	}
	p.setAnnotation(originalAnnotation, toJSON(variables))
}
