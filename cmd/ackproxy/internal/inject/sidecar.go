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

// addSidecar puts the sidecar before the init containers of the application, so that they can use it. Each step is
// idempotent.
func (p *pod) addSidecar() {
	if !p.alreadyInjected {
		p.sidecar = deepCopy(p.values.container).(object)
		p.sidecar["restartPolicy"] = "Always"
		insertInList(p.spec, "initContainers", p.sidecarIndex, p.sidecar)
		for _, volume := range objectList(deepCopy(p.values.volumes)) {
			upsertInList(p.spec, "volumes", "name", volume)
		}
		if p.customStateVolume != nil {
			upsertInList(p.spec, "volumes", "name", p.customStateVolume)
		}
	}

	p.sidecar["image"] = cmp.Or(p.ackproxyAnnotation("image"), p.options.Image, stringField(p.sidecar, "image"))
	p.setUpstream()
	p.avoidPortConflicts()
	p.addUpstreamTLS()
	p.mountRules()

	if p.usesHostAliases { // the /etc/hosts file of the pod would lead the sidecar to itself
		upsertInList(p.sidecar, "volumeMounts", "mountPath", object{
			"name":      "ackproxy-pod",
			"mountPath": "/etc/hosts",
			"subPath":   "hosts",
			"readOnly":  true,
		})
		for _, broker := range splitBrokerList(p.upstream) {
			p.setSidecarEnv(listenVariable, "127.0.0.1:"+strconv.Itoa(parsePort(broker)))
		}
	}

	p.setLifecycleEnv()
	p.setResources()
	for _, key := range slices.Sorted(maps.Keys(p.annotations)) {
		if name, ok := strings.CutPrefix(key, settingPrefix); ok {
			p.setSidecarEnv(envNameForSetting(name), stringField(p.annotations, key))
		}
	}

	if !p.alreadyInjected {
		prependToList(p.sidecar, "ports", object{"name": adminPortName})
	}

	lastOrNil(filterByName(p.sidecar["ports"], adminPortName))["containerPort"] = json.Number(
		strconv.Itoa(parsePort(p.sidecarEnv(adminVariable))))
	p.growStateVolume()
	p.markSafeToEvict()
}

// setLifecycleEnv tells the sidecar how long it has after SIGTERM, and whether its files end with the pod. Users may
// have replaced the volume.
func (p *pod) setLifecycleEnv() {
	const defaultGracePeriod = "30" // Kubernetes' default
	if !p.values.hasSetting("drain.grace_period") {
		p.setSidecarEnv("ACKPROXY_DRAIN_GRACE_PERIOD",
			cmp.Or(stringField(p.spec, "terminationGracePeriodSeconds"), defaultGracePeriod)+"s")
	}
	state := lastOrNil(filterByName(p.spec["volumes"], stateVolume))
	p.setSidecarEnv("ACKPROXY_STATE_EPHEMERAL",
		strconv.FormatBool(state["emptyDir"] != nil || state["ephemeral"] != nil))
}

// envNameForSetting returns the environment variable of a setting.
func envNameForSetting(setting string) string {
	return config.Prefix + strings.ToUpper(strings.ReplaceAll(setting, ".", "_"))
}

// hasSetting reports whether the values or an annotation have a setting.
func (p *pod) hasSetting(setting string) bool {
	return p.values.hasSetting(setting) || stringField(p.annotations, settingPrefix+setting) != ""
}

func (p *pod) setSidecarEnv(name, value string) {
	if name == upstreamVariable && len(p.findSidecarUpstreamEnvEntries()) > 1 {
		p.replaceUpstreams()
	}
	upsertInList(p.sidecar, "env", "name", object{"name": name, "value": value})
}

func (p *pod) sidecarEnv(name string) string {
	return stringField(lastOrNil(filterByName(p.sidecar["env"], name)), "value")
}

// sidecarAddress returns the address that the application connects to.
func (p *pod) sidecarAddress() string {
	return "127.0.0.1:" + strconv.Itoa(parsePort(p.sidecarEnv(listenVariable)))
}

// parsePort returns the port of an address, or 0.
func parsePort(address string) int {
	n, _ := strconv.Atoi(address[strings.LastIndex(address, ":")+1:])
	return n
}

// declaredPorts returns the TCP ports that the other containers declare.
func (p *pod) declaredPorts() (all []int) {
	for _, c := range append(objectList(p.spec["initContainers"]), p.containers...) {
		for _, declared := range objectList(c["ports"]) {
			if stringField(c, "name") != "ackproxy" && cmp.Or(stringField(declared, "protocol"), "TCP") == "TCP" {
				all = append(all, parsePort(stringField(declared, "containerPort")))
			}
		}
	}
	return all
}

// avoidPortConflicts moves a default port that the application declares to the next free one. Annotations are applied
// later.
func (p *pod) avoidPortConflicts() {
	const tries = 8 // from 19092, the next one would be the port of broker 0
	taken := p.declaredPorts()
	for _, name := range []string{adminVariable, listenVariable} {
		address := p.sidecarEnv(name)
		for n := parsePort(address); n > 0 && n < parsePort(address)+tries; n++ {
			if !slices.Contains(taken, n) {
				p.setSidecarEnv(name, address[:strings.LastIndex(address, ":")+1]+strconv.Itoa(n))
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

func (p *pod) addUpstreamTLS() {
	ca := caForm.FindStringSubmatch(p.ackproxyAnnotation("ca"))
	cert := clientCertForm.FindStringSubmatch(p.ackproxyAnnotation("client-cert"))
	if ca != nil || cert != nil || p.appUsesTLS() {
		p.setSidecarEnv(tlsVariable, "true")
	}
	if ca != nil {
		p.setSidecarEnv("ACKPROXY_UPSTREAM_TLS_CA", "/secrets/kafka/"+cmp.Or(ca[3], "ca.crt"))
		p.mountInSidecar("kafka", ca[1], ca[2])
	}

	if cert != nil {
		stem := cmp.Or(cert[2], "tls")
		p.setSidecarEnv("ACKPROXY_UPSTREAM_TLS_CERT", "/secrets/client/"+cmp.Or(cert[3], stem+".crt"))
		p.setSidecarEnv("ACKPROXY_UPSTREAM_TLS_KEY", "/secrets/client/"+cmp.Or(cert[4], stem+".key"))
		p.mountInSidecar("client", "secret", cert[1])
	}
}

// mountRules mounts the whole ConfigMap, because the kubelet does not update a file that is mounted by itself.
func (p *pod) mountRules() {
	if from := caForm.FindStringSubmatch(p.ackproxyAnnotation("rules")); from != nil {
		p.setSidecarEnv("ACKPROXY_RULES", "/secrets/rules/"+cmp.Or(from[3], "rules.yaml"))
		p.mountInSidecar("rules", from[1], from[2])
	}
}

func (p *pod) usesUpstreamTLS() bool {
	return p.sidecarEnv(tlsVariable) == "true" || tlsScheme.MatchString(p.sidecarEnv(upstreamVariable))
}

// mountInSidecar shows a Secret or ConfigMap to the sidecar alone, in /secrets/dir.
func (p *pod) mountInSidecar(dir, kind, name string) {
	mount, volume := newSecretMountAndVolume(dir, kind, name)
	upsertInList(p.sidecar, "volumeMounts", "mountPath", mount)
	upsertInList(p.spec, "volumes", "name", volume)
}

// newSecretMountAndVolume returns the mount and the volume for a Secret or ConfigMap in /secrets/dir. The volume is
// optional, so that the sidecar itself refuses a missing file. A pod that waits for a volume has no address, so
// Prometheus would not miss it.
func newSecretMountAndVolume(dir, kind, name string) (mount, volume object) {
	mount = object{"name": "ackproxy-" + dir, "mountPath": "/secrets/" + dir, "readOnly": true}
	if kind == "configmap" {
		return mount, object{"name": "ackproxy-" + dir, "configMap": object{"name": name, "optional": true}}
	}
	return mount, object{"name": "ackproxy-" + dir, "secret": object{"secretName": name, "optional": true}}
}

func (p *pod) addPullSecrets() (warnings []string) {
	var names []string
	for _, secret := range objectList(p.values.merged["imagePullSecrets"]) {
		names = append(names, stringField(secret, "name"))
	}

	names = append(names, strings.Fields(strings.ReplaceAll(p.ackproxyAnnotation("image-pull-secrets"), ",", " "))...)
	for _, name := range names {
		if objectList(p.spec["imagePullSecrets"]) == nil { // the admission policy runs after Kubernetes has added them
			warnings = []string{"a pod with imagePullSecrets does not get the pull secrets of its service account. If the application needs them, add them to ackproxy.io/image-pull-secrets"}
		}
		upsertInList(p.spec, "imagePullSecrets", "name", object{"name": name})
	}
	return warnings
}

var (
	dlqPolicy       = regexp.MustCompile(`(?:builtin|stock)\W+dlq`)
	maxBytesSetting = regexp.MustCompile(`max_bytes\W+([0-9]+ *(?:[KMG]iB)?)`)
)

// extraDiskMiB returns an upper bound in MiB for the files that the settings add: 1 GiB for each spool, and every
// max_bytes. The admission policy cannot parse YAML, and a size limit that is too high reserves nothing.
func (p *pod) extraDiskMiB() int64 {
	policies := p.ackproxyAnnotation("config") + " " + p.sidecarEnv("ACKPROXY_EXTRA_POLICY")
	for _, e := range objectList(p.sidecar["env"]) {
		if strings.HasSuffix(stringField(e, "name"), "_MAX_BYTES") {
			policies += "\nmax_bytes: " + stringField(e, "value")
		}
	}

	extra := 1024 * int64(len(dlqPolicy.FindAllString(policies, -1)))
	for _, m := range maxBytesSetting.FindAllStringSubmatch(policies, -1) {
		size, _ := settings.ParseSize(m[1]) // the sidecar reports a size that is too large
		extra += (size + 1<<20 - 1) >> 20
	}
	return extra
}

// growStateVolume raises the limit of the state volume, because Kubernetes evicts a pod that exceeds it. A volume that
// the user has enlarged or replaced stays.
func (p *pod) growStateVolume() {
	state := childObject(lastOrNil(filterByName(p.spec["volumes"], stateVolume)), "emptyDir")
	base, _ := parseMebibytes(p.values.stateSize())
	need := base + p.extraDiskMiB()
	size, ok := parseMebibytes(stringField(state, "sizeLimit"))
	if ok && size < need {
		state["sizeLimit"] = strconv.FormatInt(need, 10) + "Mi"
	}
}
