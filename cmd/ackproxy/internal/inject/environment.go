package inject

import (
	"encoding/base64"
	"regexp"
)

// envVar is what the manifest shows of one variable of a container.
type envVar struct {
	value   string
	certain bool   // nothing outside the manifest gives it another value
	entry   object // the item in env; nil if the variable comes from envFrom
}

var envReference = regexp.MustCompile(`\$\([^()]+\)`)

// resolveEnv returns the variables of a container as the kubelet resolves them, from the ConfigMaps and Secrets of the
// manifest. It keeps references to the variables that get the sidecar's address. Values may be secret: only compare
// them.
func (p *pod) resolveEnv(c object) map[string]envVar {
	all := map[string]envVar{}
	for _, from := range objectList(c["envFrom"]) {
		data, _ := p.referencedData(childObject(from, "configMapRef"), childObject(from, "secretRef"))
		for key := range data {
			name := stringField(from, "prefix") + key
			all[name] = p.resolveValueFrom(envFromKeyRefs(c, name)...)
		}
	}

	for _, e := range objectList(c["env"]) {
		if e["valueFrom"] != nil {
			v := p.resolveValueFrom(childObject(e, "valueFrom"))
			v.entry = e
			all[stringField(e, "name")] = v
			continue
		}

		v := envVar{certain: true, entry: e}
		v.value = envReference.ReplaceAllStringFunc(stringField(e, "value"), func(written string) string {
			name := written[len("$(") : len(written)-len(")")]
			other, found := all[name]
			if name == p.bootstrapVariable || name == springVariable {
				return written
			}
			if !found || len(other.value) > maxReferencedBytes {
				v.certain = false
				return written
			}
			v.certain = v.certain && other.certain
			return other.value
		})
		all[stringField(e, "name")] = v
	}

	return all
}

// maxReferencedBytes is far longer than a list of brokers. Without a limit, nested references would grow exponentially.
const maxReferencedBytes = 4 << 10

// resolveValueFrom returns the value of the last valueFrom that has one.
func (p *pod) resolveValueFrom(valueFroms ...object) (v envVar) {
	for _, from := range valueFroms {
		configMap := childObject(from, "configMapKeyRef")
		secret := childObject(from, "secretKeyRef")
		data, visible := p.referencedData(configMap, secret)
		if value, found := data[stringField(configMap, "key")+stringField(secret, "key")]; found {
			v = envVar{value: value, certain: true}
		} else if !visible {
			v.certain = false
		}
	}
	return v
}

// referencedData returns the content of the ConfigMap or the Secret that one of two references names.
func (p *pod) referencedData(configMap, secret object) (data map[string]string, visible bool) {
	var source *dataSource
	if configMap != nil {
		source = p.findDataSource("ConfigMap", stringField(configMap, "name"))
	} else if secret != nil {
		source = p.findDataSource("Secret", stringField(secret, "name"))
	}
	if source == nil {
		return nil, false
	}
	return source.data, true
}

// dataSource is a ConfigMap or a Secret of the manifest.
type dataSource struct {
	object object
	data   map[string]string // decoded
}

func newDataSource(o object) *dataSource {
	data := map[string]string{}
	for key := range childObject(o, "data") {
		data[key] = stringField(childObject(o, "data"), key)
		if stringField(o, "kind") == "Secret" {
			decoded, _ := base64.StdEncoding.DecodeString(data[key]) // an encrypted value names no broker
			data[key] = string(decoded)
		}
	}

	for key := range childObject(o, "stringData") {
		data[key] = stringField(childObject(o, "stringData"), key)
	}
	return &dataSource{object: o, data: data}
}

// findConfigMap returns nil if the manifest does not have it.
func (p *pod) findConfigMap(name string) object {
	if source := p.findDataSource("ConfigMap", name); source != nil {
		return source.object
	}
	return nil
}
