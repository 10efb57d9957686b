package inject

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/ackproxy/ackproxy/internal/settings"
)

const (
	upstreamVariable = "ACKPROXY_UPSTREAM_BOOTSTRAP"
	listenVariable   = "ACKPROXY_LISTEN_BOOTSTRAP"
	adminVariable    = "ACKPROXY_ADMIN_LISTEN"
	tlsVariable      = "ACKPROXY_UPSTREAM_TLS_ENABLED"
	settingPrefix    = "set.ackproxy.io/"
	adminPortName    = "ackproxy-admin"
)

// defaultsText has the sidecar that the chart ackproxy-inject creates with its default values. The tests of the chart
// write the file.
//
//go:embed sidecar.yaml
var defaultsText []byte

var defaults = sync.OnceValue(func() object {
	value, err := meaning(defaultsText)
	if err != nil {
		panic("inject: sidecar.yaml: " + err.Error())
	}
	return value.(object)
})

// addSidecar puts the sidecar before the init containers of the application, so that they can use it. Each step leaves
// a sidecar as it is that has had this step before.
func (p *pod) addSidecar() {
	if !p.updating {
		p.sidecar = clone(defaults()["container"]).(object)
		p.sidecar["restartPolicy"] = "Always"
		prepend(p.spec, "initContainers", p.sidecar)
		for _, volume := range objects(clone(defaults()["volumes"])) {
			put(p.spec, "volumes", "name", volume)
		}
	}
	p.sidecar["image"] = cmp.Or(p.said("image"), p.options.Image, text(p.sidecar, "image"))
	p.setUpstream()
	p.avoidPorts()
	p.addTLS()
	if p.hosts { // the /etc/hosts file of the pod would lead the sidecar to itself
		put(p.sidecar, "volumeMounts", "mountPath", object{"name": "ackproxy-pod", "mountPath": "/etc/hosts", "subPath": "hosts", "readOnly": true})
		for _, broker := range brokers(p.upstream) {
			p.set(listenVariable, "127.0.0.1:"+strconv.Itoa(port(broker)))
		}
	}
	p.describePod()
	p.setResources()
	for _, key := range slices.Sorted(maps.Keys(p.annotations)) {
		if name, ok := strings.CutPrefix(key, settingPrefix); ok {
			p.set("ACKPROXY_"+strings.ToUpper(strings.ReplaceAll(name, ".", "_")), text(p.annotations, key))
		}
	}
	if !p.updating {
		prepend(p.sidecar, "ports", object{"name": adminPortName})
	}
	last(named(p.sidecar["ports"], adminPortName))["containerPort"] = json.Number(strconv.Itoa(port(p.setting(adminVariable))))
	p.sizeVolume()
}

// describePod tells the sidecar how long it has after SIGTERM, and whether its files end with the pod. Users may have
// replaced the volume.
func (p *pod) describePod() {
	const defaultGracePeriod = "30" // of Kubernetes
	p.set("ACKPROXY_DRAIN_GRACE_PERIOD", cmp.Or(text(p.spec, "terminationGracePeriodSeconds"), defaultGracePeriod)+"s")
	state := last(named(p.spec["volumes"], "ackproxy-state"))
	p.set("ACKPROXY_STATE_EPHEMERAL", strconv.FormatBool(state["emptyDir"] != nil || state["ephemeral"] != nil))
}

func (p *pod) set(name, value string) {
	if len(named(p.sidecar["env"], name)) > 1 {
		p.unset(name)
	}
	put(p.sidecar, "env", "name", object{"name": name, "value": value})
}

func (p *pod) unset(name string) {
	env, _ := p.sidecar["env"].([]any)
	p.sidecar["env"] = slices.DeleteFunc(env, func(e any) bool { o, _ := e.(object); return text(o, "name") == name })
}

func (p *pod) setting(name string) string { return text(last(named(p.sidecar["env"], name)), "value") }

// address returns the address that the application connects to.
func (p *pod) address() string { return "127.0.0.1:" + strconv.Itoa(port(p.setting(listenVariable))) }

// port returns the port of an address, or 0.
func port(address string) int {
	n, _ := strconv.Atoi(address[strings.LastIndex(address, ":")+1:])
	return n
}

// setUpstream gives the sidecar the address of Kafka. With envFrom, the last source that has it counts. If none has it,
// ackproxy refuses the first entry, whose value is the name of the missing variable.
func (p *pod) setUpstream() {
	direct := slices.IndexFunc(p.given, func(e object) bool { return !p.updating || text(e, "value") != p.address() })
	switch {
	case p.upstream != "":
		p.set(upstreamVariable, p.upstream)
	case direct >= 0:
		e := clone(p.given[direct]).(object)
		e["name"] = upstreamVariable
		p.unset(upstreamVariable)
		prepend(p.sidecar, "env", e)
	case !p.updating:
		env := []any{object{"name": upstreamVariable, "value": p.variable}}
		for _, c := range p.containers {
			for _, source := range sources(c, p.variable) {
				env = append(env, object{"name": upstreamVariable, "valueFrom": source})
			}
		}
		if len(env) > 1 {
			prepend(p.sidecar, "env", env...)
		}
	}
}

// declaredPorts returns the TCP ports that the other containers declare.
func (p *pod) declaredPorts() (all []int) {
	for _, c := range append(objects(p.spec["initContainers"]), p.containers...) {
		for _, declared := range objects(c["ports"]) {
			if text(c, "name") != "ackproxy" && cmp.Or(text(declared, "protocol"), "TCP") == "TCP" {
				all = append(all, port(text(declared, "containerPort")))
			}
		}
	}
	return all
}

// avoidPorts moves a default port that the application declares to the next free one. Annotations are applied later.
func (p *pod) avoidPorts() {
	const tries = 8 // from 19092, the next one would be the port of broker 0
	taken := p.declaredPorts()
	for _, name := range []string{adminVariable, listenVariable} {
		address := p.setting(name)
		for n := port(address); n > 0 && n < port(address)+tries; n++ {
			if !slices.Contains(taken, n) {
				p.set(name, address[:strings.LastIndex(address, ":")+1]+strconv.Itoa(n))
				break
			}
		}
	}
}

var (
	caForm         = regexp.MustCompile(`^(secret|configmap)/([^/]+)$`)
	clientCertForm = regexp.MustCompile(`^secret/([^/]+)(?:/([^/]+)[.]crt)?$`)
	tlsScheme      = regexp.MustCompile(`(?i)(ssl|tls)[^,\s]*://`)
)

func (p *pod) addTLS() {
	ca, cert := caForm.FindStringSubmatch(p.said("ca")), clientCertForm.FindStringSubmatch(p.said("client-cert"))
	if ca != nil || cert != nil || p.speaksTLS() {
		p.set(tlsVariable, "true")
	}
	if ca != nil {
		p.set("ACKPROXY_UPSTREAM_TLS_CA", "/secrets/kafka/ca.crt")
		p.mount("kafka", ca[1], ca[2])
	}
	if cert != nil {
		file := "/secrets/client/" + cmp.Or(cert[2], "tls")
		p.set("ACKPROXY_UPSTREAM_TLS_CERT", file+".crt")
		p.set("ACKPROXY_UPSTREAM_TLS_KEY", file+".key")
		p.mount("client", "secret", cert[1])
	}
}

func (p *pod) upstreamTLS() bool {
	return p.setting(tlsVariable) == "true" || tlsScheme.MatchString(p.setting(upstreamVariable))
}

// mount shows a Secret or ConfigMap to the sidecar alone, in /secrets/dir.
func (p *pod) mount(dir, kind, name string) {
	put(p.sidecar, "volumeMounts", "mountPath", object{"name": "ackproxy-" + dir, "mountPath": "/secrets/" + dir, "readOnly": true})
	volume := object{"name": "ackproxy-" + dir, "secret": object{"secretName": name}}
	if kind == "configmap" {
		volume = object{"name": "ackproxy-" + dir, "configMap": object{"name": name}}
	}
	put(p.spec, "volumes", "name", volume)
}

func (p *pod) addPullSecrets() (warnings []string) {
	for name := range strings.FieldsSeq(strings.ReplaceAll(p.said("image-pull-secrets"), ",", " ")) {
		if objects(p.spec["imagePullSecrets"]) == nil { // the admission policy runs after Kubernetes has added them
			warnings = []string{"a pod with imagePullSecrets does not get those of its service account. If the application needs them, add them to ackproxy.io/image-pull-secrets"}
		}
		put(p.spec, "imagePullSecrets", "name", object{"name": name})
	}
	return warnings
}

var (
	dlqPolicy = regexp.MustCompile(`(?:builtin|stock)\W+dlq`)
	maxBytes  = regexp.MustCompile(`max_bytes\W+([0-9]+ *(?:[KMG]iB)?)`)
)

// extraDisk returns an upper bound in MiB for the files that the settings add: 1 GiB for each spool, and every
// max_bytes. The admission policy cannot parse YAML, and a size limit that is too high reserves nothing.
func (p *pod) extraDisk() int64 {
	config := p.said("config") + " " + p.setting("ACKPROXY_EXTRA_POLICY")
	for _, e := range objects(p.sidecar["env"]) {
		if strings.HasSuffix(text(e, "name"), "_MAX_BYTES") {
			config += "\nmax_bytes: " + text(e, "value")
		}
	}
	extra := 1024 * int64(len(dlqPolicy.FindAllString(config, -1)))
	for _, m := range maxBytes.FindAllStringSubmatch(config, -1) {
		size, _ := settings.ParseSize(m[1]) // the sidecar reports a size that is too large
		extra += (size + 1<<20 - 1) >> 20
	}
	return extra
}

// sizeVolume raises the limit of the state volume, because Kubernetes evicts a pod that exceeds it. A volume that the
// user has enlarged or replaced stays.
func (p *pod) sizeVolume() {
	state := func(o object) object { return child(last(named(o["volumes"], "ackproxy-state")), "emptyDir") }
	base, _ := settings.ParseSize(text(state(defaults()), "sizeLimit") + "B")
	size, err := settings.ParseSize(text(state(p.spec), "sizeLimit") + "B")
	if need := base>>20 + p.extraDisk(); err == nil && size>>20 < need {
		state(p.spec)["sizeLimit"] = strconv.FormatInt(need, 10) + "Mi"
	}
}
