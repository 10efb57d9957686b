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

// removeSidecar removes an injected sidecar, and connects the application to Kafka again. Pull secrets stay, because the application may need them too.
func (p *pod) remove() (warnings []string) {
	if !p.updating {
		return nil
	}
	var recorded object
	_ = json.Unmarshal([]byte(text(p.annotations, originalAnnotation)), &recorded) // without it, inferOriginalEnv recovers most variables
	for _, c := range p.containers {
		original := p.inferOriginal(c)
		maps.Copy(original, child(recorded, text(c, "name")))
		for _, name := range slices.Sorted(maps.Keys(original)) {
			p.restore(c, name, child(original, name))
		}
		for _, e := range objects(c["env"]) {
			if text(e, "value") == p.address() {
				warnings = append(warnings, "the sidecar was removed, but "+text(e, "name")+" still has its address. Set it to the address of Kafka")
			}
		}
	}
	if p.hosts {
		drop(p.spec, "hostAliases", func(alias object) bool { return equal(alias, p.hostAlias()) })
	}
	drop(p.spec, "initContainers", hasName("ackproxy"))
	for _, mount := range objects(p.sidecar["volumeMounts"]) {
		name := text(mount, "name")
		if strings.HasPrefix(name, "ackproxy-") && !p.mounted(name) {
			drop(p.spec, "volumes", hasName(name))
		}
	}
	p.unmarkSafeToEvict()
	p.record(nil)
	return warnings
}

// mounted reports whether a container of the pod uses a volume.
func (p *pod) mounted(volume string) bool {
	all := append(objects(p.spec["initContainers"]), p.containers...)
	return slices.ContainsFunc(all, func(c object) bool { return last(named(c["volumeMounts"], volume)) != nil })
}

// inferOriginal returns the entries of env with which a container reaches the sidecar's brokers itself, by name. nil
// stands for a variable that comes by envFrom.
func (p *pod) inferOriginal(c object) object {
	original := object{}
	fromEnvFrom := p.usesEnvFrom()
	if fromEnvFrom {
		original[p.variable] = nil
	} else if e := last(p.upstreams()); e != nil {
		e = clone(e).(object)
		e["name"] = p.variable
		original[p.variable] = e
	}
	for _, e := range objects(c["env"]) {
		name := text(e, "name")
		if !p.isProtocol(name) || p.entry(c) == nil && !p.hosts {
			continue
		}
		if p.said("protocol") != "" {
			original[name] = object{"name": name, "value": p.said("protocol")}
		} else if p.upstreamTLS() {
			original[name] = object{"name": name, "value": withTLS.Replace(text(e, "value"))}
		}
	}
	return original
}

// restore puts a variable's original entry back, or removes the variable if that is nil. A value that the user has
// written since the injection stays.
func (p *pod) restore(c object, name string, original object) {
	injected := func(e object) bool {
		return text(e, "name") == name && (text(e, "value") == p.address() || plainProtocol.MatchString(text(e, "value")))
	}
	if original == nil {
		drop(c, "env", injected)
		return
	}
	for _, e := range objects(c["env"]) {
		if injected(e) {
			clear(e)
			maps.Copy(e, clone(original).(object))
		}
	}
}

// saveOriginalEnv stores in an annotation the variables of the template original that removeSidecar could not infer.
func (p *pod) remember(original object) {
	if !p.updating {
		return
	}
	p.record(nil)
	undone := p.reread(clone(p.template).(object))
	undone.remove()
	differences := object{}
	for i, was := range objects(child(original, "spec")["containers"]) {
		for _, e := range objects(p.containers[i]["env"]) {
			name := text(e, "name")
			want := last(named(was["env"], name))
			if !equal(want, last(named(undone.containers[i]["env"], name))) {
				ensure(differences, text(was, "name"))[name] = want
			}
		}
	}
	p.record(differences)
}

// record writes originalAnnotation, or removes it if there is nothing to save.
func (p *pod) record(variables object) {
	if len(variables) == 0 {
		p.annotate(originalAnnotation, "")
		return
	}
	p.annotate(originalAnnotation, toJSON(variables))
}
