package inject

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// withoutNumbers matches the images that read only ACKPROXY_UPSTREAM_BOOTSTRAP itself.
var withoutNumbers = regexp.MustCompile(`:v?0[.][1-5][.][0-9]+(@.*)?$`)

func isUpstream(e object) bool { return strings.HasPrefix(text(e, "name"), upstreamVariable) }

// upstreams returns the entries of the sidecar's env that may have Kafka's address.
func (p *pod) upstreams() []object {
	return slices.DeleteFunc(objects(p.sidecar["env"]), func(e object) bool { return !isUpstream(e) })
}

func (p *pod) replaceUpstreams(entries ...any) {
	drop(p.sidecar, "env", isUpstream)
	prepend(p.sidecar, "env", entries...)
}

// usesEnvFrom reports whether the sidecar takes Kafka's address from the application's envFrom.
func (p *pod) usesEnvFrom() bool {
	entries := p.upstreams()
	only := p.envFromSources()
	return len(entries) > 1 || len(entries) == 1 && len(only) == 1 && equal(entries[0]["valueFrom"], required(only[0]))
}

// setUpstream gives the sidecar the address of Kafka.
func (p *pod) setUpstream() {
	direct := slices.IndexFunc(p.given, func(e object) bool { return !p.updating || text(e, "value") != p.address() })
	switch {
	case p.upstream != "":
		p.set(upstreamVariable, p.upstream)
	case p.configures("upstream.bootstrap"):
	case direct >= 0:
		e := clone(p.given[direct]).(object)
		e["name"] = upstreamVariable
		p.replaceUpstreams(e)
	case !p.updating || p.usesEnvFrom():
		p.replaceUpstreams(p.envFromEntries()...)
	}
}

// envFromSources returns a valueFrom for each source that may have the address. Of two equal ones, the last stays.
func (p *pod) envFromSources() (all []object) {
	for _, c := range p.containers {
		for _, source := range sources(c, p.variable) {
			all = slices.DeleteFunc(all, func(earlier object) bool { return equal(earlier, source) })
			all = append(all, source)
		}
	}
	return all
}

// required returns a valueFrom without which the kubelet does not start the container.
func required(source object) object {
	source = clone(source).(object)
	for kind := range source {
		child(source, kind)["optional"] = false
	}
	return source
}

// envFromEntries returns the sidecar's variables for an address that comes by envFrom. Server-side apply refuses a name
// that is there twice. So several sources get numbered variables, of which ackproxy takes the last that is set. If none
// is, ackproxy refuses the entry without a number, whose value is the name of the missing variable.
func (p *pod) envFromEntries() (env []any) {
	all := p.envFromSources()
	switch len(all) {
	case 0:
		return nil
	case 1:
		return []any{object{"name": upstreamVariable, "valueFrom": required(all[0])}}
	}
	env = append(env, object{"name": upstreamVariable, "value": p.variable})
	for i, source := range all {
		name := upstreamVariable
		if !withoutNumbers.MatchString(text(p.sidecar, "image")) {
			name += "_" + strconv.Itoa(i+1)
		}
		env = append(env, object{"name": name, "valueFrom": source})
	}
	return env
}
