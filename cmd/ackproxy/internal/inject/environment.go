package inject

import (
	"encoding/base64"
	"regexp"
)

// variable is what the manifest shows of one variable of a container.
type variable struct {
	value   string
	certain bool   // nothing outside the manifest gives it another value
	entry   object // the item in env; nil if the variable comes from envFrom
}

var reference = regexp.MustCompile(`\$\([^()]+\)`)

// environment returns the variables of a container as the kubelet resolves them, from the ConfigMaps and Secrets of the
// manifest. It keeps references to the variables that get the sidecar's address. Values may be secret: only compare them.
func (p *pod) environment(c object) map[string]variable {
	all := map[string]variable{}
	for _, from := range objects(c["envFrom"]) {
		data, _ := p.data(child(from, "configMapRef"), child(from, "secretRef"))
		for key := range data {
			name := text(from, "prefix") + key
			all[name] = p.resolve(sources(c, name)...)
		}
	}
	for _, e := range objects(c["env"]) {
		if e["valueFrom"] != nil {
			v := p.resolve(child(e, "valueFrom"))
			v.entry = e
			all[text(e, "name")] = v
			continue
		}
		v := variable{certain: true, entry: e}
		v.value = reference.ReplaceAllStringFunc(text(e, "value"), func(written string) string {
			name := written[len("$(") : len(written)-len(")")]
			other, found := all[name]
			if name == p.variable || name == springVariable {
				return written
			}
			if !found || len(other.value) > maxReferenced {
				v.certain = false
				return written
			}
			v.certain = v.certain && other.certain
			return other.value
		})
		all[text(e, "name")] = v
	}
	return all
}

// maxReferenced is far longer than a list of brokers. Without a limit, nested references would grow exponentially.
const maxReferenced = 4 << 10

// resolve returns the value of the last valueFrom that has one.
func (p *pod) resolve(valueFroms ...object) (v variable) {
	for _, from := range valueFroms {
		configMap := child(from, "configMapKeyRef")
		secret := child(from, "secretKeyRef")
		data, visible := p.data(configMap, secret)
		if value, found := data[text(configMap, "key")+text(secret, "key")]; found {
			v = variable{value: value, certain: true}
		} else if !visible {
			v.certain = false
		}
	}
	return v
}

// data returns the content of the ConfigMap or the Secret that one of two references names.
func (p *pod) data(configMap, secret object) (data map[string]string, visible bool) {
	var source *dataSource
	if configMap != nil {
		source = p.find("ConfigMap", text(configMap, "name"))
	} else if secret != nil {
		source = p.find("Secret", text(secret, "name"))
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
	for key := range child(o, "data") {
		data[key] = text(child(o, "data"), key)
		if text(o, "kind") == "Secret" {
			decoded, _ := base64.StdEncoding.DecodeString(data[key]) // an encrypted value names no broker
			data[key] = string(decoded)
		}
	}
	for key := range child(o, "stringData") {
		data[key] = text(child(o, "stringData"), key)
	}
	return &dataSource{object: o, data: data}
}

// configMap returns nil if the manifest does not have it.
func (p *pod) configMap(name string) object {
	if source := p.find("ConfigMap", name); source != nil {
		return source.object
	}
	return nil
}
