package inject

import (
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/settings"
)

const (
	upstreamVariable = "ACKPROXY_UPSTREAM_BOOTSTRAP"
	listenVariable   = "ACKPROXY_LISTEN_BOOTSTRAP"
	adminVariable    = "ACKPROXY_ADMIN_LISTEN"
	tlsVariable      = "ACKPROXY_UPSTREAM_TLS_ENABLED"
	settingPrefix    = "set.ackproxy.io/"
	stateVolume      = "ackproxy-state"
	adminPortName    = "ackproxy-admin"
)

// addSidecar puts the sidecar before the init containers of the application, so that they can use it. Each step is idempotent.
func (p *pod) addSidecar() {
	if !p.updating {
		p.sidecar = clone(p.values.container).(object)
		p.sidecar["restartPolicy"] = "Always"
		prepend(p.spec, "initContainers", p.sidecar)
		for _, volume := range objects(clone(p.values.volumes)) {
			put(p.spec, "volumes", "name", volume)
		}
		if p.ownState != nil {
			put(p.spec, "volumes", "name", p.ownState)
		}
	}
	p.sidecar["image"] = cmp.Or(p.said("image"), p.options.Image, text(p.sidecar, "image"))
	p.setUpstream()
	p.avoidPorts()
	p.addTLS()
	p.addRules()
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
			p.set(variableOf(name), text(p.annotations, key))
		}
	}
	if !p.updating {
		prepend(p.sidecar, "ports", object{"name": adminPortName})
	}
	last(named(p.sidecar["ports"], adminPortName))["containerPort"] = json.Number(strconv.Itoa(port(p.setting(adminVariable))))
	p.sizeVolume()
	p.markSafeToEvict()
}

// describePod tells the sidecar how long it has after SIGTERM, and whether its files end with the pod. Users may have
// replaced the volume.
func (p *pod) describePod() {
	const defaultGracePeriod = "30" // of Kubernetes
	if !p.values.sets("drain.grace_period") {
		p.set("ACKPROXY_DRAIN_GRACE_PERIOD", cmp.Or(text(p.spec, "terminationGracePeriodSeconds"), defaultGracePeriod)+"s")
	}
	state := last(named(p.spec["volumes"], stateVolume))
	p.set("ACKPROXY_STATE_EPHEMERAL", strconv.FormatBool(state["emptyDir"] != nil || state["ephemeral"] != nil))
}

// variableOf returns the environment variable of a setting.
func variableOf(setting string) string {
	return config.Prefix + strings.ToUpper(strings.ReplaceAll(setting, ".", "_"))
}

// configures reports whether the values or an annotation have a setting.
func (p *pod) configures(setting string) bool {
	return p.values.sets(setting) || text(p.annotations, settingPrefix+setting) != ""
}

func (p *pod) set(name, value string) {
	if name == upstreamVariable && len(p.upstreams()) > 1 {
		p.replaceUpstreams()
	}
	put(p.sidecar, "env", "name", object{"name": name, "value": value})
}

func (p *pod) setting(name string) string { return text(last(named(p.sidecar["env"], name)), "value") }

// address returns the address that the application connects to.
func (p *pod) address() string { return "127.0.0.1:" + strconv.Itoa(port(p.setting(listenVariable))) }

// port returns the port of an address, or 0.
func port(address string) int {
	n, _ := strconv.Atoi(address[strings.LastIndex(address, ":")+1:])
	return n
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

// keyForm matches a key of a Secret or a ConfigMap. None leads out of its directory.
const keyForm = `([.]?[A-Za-z0-9_-][A-Za-z0-9_.-]*)`

var (
	caForm         = regexp.MustCompile(`^(secret|configmap)/([^/]+)(?:/` + keyForm + `)?$`)
	clientCertForm = regexp.MustCompile(`^secret/([^/]+)(?:/([^/]+)[.]crt|/` + keyForm + `/` + keyForm + `)?$`)
	tlsScheme      = regexp.MustCompile(`(?i)(ssl|tls)[^,\s]*://`)
)

func (p *pod) addTLS() {
	ca := caForm.FindStringSubmatch(p.said("ca"))
	cert := clientCertForm.FindStringSubmatch(p.said("client-cert"))
	if ca != nil || cert != nil || p.speaksTLS() {
		p.set(tlsVariable, "true")
	}
	if ca != nil {
		p.set("ACKPROXY_UPSTREAM_TLS_CA", "/secrets/kafka/"+cmp.Or(ca[3], "ca.crt"))
		p.mount("kafka", ca[1], ca[2])
	}
	if cert != nil {
		stem := cmp.Or(cert[2], "tls")
		p.set("ACKPROXY_UPSTREAM_TLS_CERT", "/secrets/client/"+cmp.Or(cert[3], stem+".crt"))
		p.set("ACKPROXY_UPSTREAM_TLS_KEY", "/secrets/client/"+cmp.Or(cert[4], stem+".key"))
		p.mount("client", "secret", cert[1])
	}
}

// addRules mounts the whole ConfigMap, because the kubelet does not update a file that is mounted by itself.
func (p *pod) addRules() {
	if from := caForm.FindStringSubmatch(p.said("rules")); from != nil {
		p.set("ACKPROXY_RULES", "/secrets/rules/"+cmp.Or(from[3], "rules.yaml"))
		p.mount("rules", from[1], from[2])
	}
}

func (p *pod) upstreamTLS() bool {
	return p.setting(tlsVariable) == "true" || tlsScheme.MatchString(p.setting(upstreamVariable))
}

// mount shows a Secret or ConfigMap to the sidecar alone, in /secrets/dir.
func (p *pod) mount(dir, kind, name string) {
	mount, volume := secretFiles(dir, kind, name)
	put(p.sidecar, "volumeMounts", "mountPath", mount)
	put(p.spec, "volumes", "name", volume)
}

// secretFiles returns the mount and the volume for a Secret or ConfigMap in /secrets/dir. The volume is optional, so that the
// sidecar itself refuses a missing file. A pod that waits for a volume has no address, so Prometheus would not miss it.
func secretFiles(dir, kind, name string) (mount, volume object) {
	mount = object{"name": "ackproxy-" + dir, "mountPath": "/secrets/" + dir, "readOnly": true}
	if kind == "configmap" {
		return mount, object{"name": "ackproxy-" + dir, "configMap": object{"name": name, "optional": true}}
	}
	return mount, object{"name": "ackproxy-" + dir, "secret": object{"secretName": name, "optional": true}}
}

func (p *pod) addPullSecrets() (warnings []string) {
	var names []string
	for _, secret := range objects(p.values.all["imagePullSecrets"]) {
		names = append(names, text(secret, "name"))
	}
	names = append(names, strings.Fields(strings.ReplaceAll(p.said("image-pull-secrets"), ",", " "))...)
	for _, name := range names {
		if objects(p.spec["imagePullSecrets"]) == nil { // the admission policy runs after Kubernetes has added them
			warnings = []string{"a pod with imagePullSecrets does not get the pull secrets of its service account. If the application needs them, add them to ackproxy.io/image-pull-secrets"}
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
	policies := p.said("config") + " " + p.setting("ACKPROXY_EXTRA_POLICY")
	for _, e := range objects(p.sidecar["env"]) {
		if strings.HasSuffix(text(e, "name"), "_MAX_BYTES") {
			policies += "\nmax_bytes: " + text(e, "value")
		}
	}
	extra := 1024 * int64(len(dlqPolicy.FindAllString(policies, -1)))
	for _, m := range maxBytes.FindAllStringSubmatch(policies, -1) {
		size, _ := settings.ParseSize(m[1]) // the sidecar reports a size that is too large
		extra += (size + 1<<20 - 1) >> 20
	}
	return extra
}

// sizeVolume raises the limit of the state volume, because Kubernetes evicts a pod that exceeds it. A volume that the
// user has enlarged or replaced stays.
func (p *pod) sizeVolume() {
	state := child(last(named(p.spec["volumes"], stateVolume)), "emptyDir")
	base, _ := mebibytes(p.values.stateSize())
	need := base + p.extraDisk()
	size, ok := mebibytes(text(state, "sizeLimit"))
	if ok && size < need {
		state["sizeLimit"] = strconv.FormatInt(need, 10) + "Mi"
	}
}
