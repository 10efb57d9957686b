package inject

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Result is a manifest with sidecars.
type Result struct {
	Manifest []byte   // UTF-8, with \n as line end
	Changed  int      // pods whose sidecar was added, updated or removed
	OptedOut int      // pods with the label "false", which have no sidecar in the result
	Warnings []string // what may be wrong, but cannot be told from the manifest
}

// Options are the flags of the command.
type Options struct {
	Image string // the sidecar's image, unless the pod has an annotation; empty means the image in the values
	// nil means the defaults of the chart, and that a sidecar from an earlier injection keeps what it has
	Values *Values

	namespace string // the current object's namespace; empty if it names none
}

// Manifest adds the sidecar to the pods and pod templates that need it. Other documents keep their text.
func Manifest(manifest []byte, options Options) (Result, error) {
	documents, err := readDocuments(manifest)
	if err != nil {
		return Result{}, err
	}

	v := visitor{options: options, sources: map[sourceName]*dataSource{}}
	for _, d := range documents {
		v.collectDataSources(d.value)
	}

	var out bytes.Buffer
	for _, d := range documents {
		v.line = d.line
		changed, after := v.Changed, deepCopy(d.value)
		if err := v.visitPodTemplates(after, "", nil); err != nil {
			return Result{}, err
		}
		if v.Changed > changed {
			if d.text, err = d.encodeWithValue(after); err != nil {
				return Result{}, fmt.Errorf("line %d: %w", d.line, err)
			}
		}

		out.Write(d.text)
		out.Write(d.separator)
	}

	v.Manifest = out.Bytes()
	return v.Result, nil
}

type objectName struct{ namespace, name string }

type sourceName struct{ kind, namespace, name string }

func namespacedName(o object) objectName {
	return objectName{
		namespace: stringField(childObject(o, "metadata"), "namespace"),
		name:      stringField(childObject(o, "metadata"), "name"),
	}
}

// visitor finds the pods of a manifest.
type visitor struct {
	Result
	options Options
	sources map[sourceName]*dataSource
	line    int // where the current document begins
}

func (v *visitor) collectDataSources(value any) {
	o, _ := value.(object)
	if kind := stringField(o, "kind"); kind == "ConfigMap" || kind == "Secret" {
		v.sources[sourceName{
			kind:      kind,
			namespace: namespacedName(o).namespace,
			name:      namespacedName(o).name,
		}] = newDataSource(o)
	}
	for _, item := range objectList(o["items"]) {
		v.collectDataSources(item)
	}
}

// visitPodTemplates finds pod templates by their shape, so that it knows the templates of custom resources too. value
// stands under key in the Kubernetes object owner.
func (v *visitor) visitPodTemplates(value any, key string, owner object) error {
	for _, item := range objectList(value) {
		if err := v.visitPodTemplates(item, key, owner); err != nil {
			return err
		}
	}

	o, _ := value.(object)
	if stringField(o, "kind") != "" && (owner == nil || o["metadata"] != nil) {
		owner = o
	}

	isPod := stringField(o, "kind") == "Pod" || strings.Contains(strings.ToLower(key), "template")
	switch {
	case o == nil, key == "status":
		return nil
	case isPod && objectList(childObject(o, "spec")["containers"]) != nil:
		return v.injectIntoTemplate(o, owner)
	case key == "env" && stringField(o, "name") == defaultVariable:
		v.Warnings = append(v.Warnings, v.messagePrefix(owner)+defaultVariable+
			" is outside a pod template, so there is no place for a sidecar. Use the chart ackproxy-inject")
	}

	for _, key := range slices.Sorted(maps.Keys(o)) {
		if err := v.visitPodTemplates(o[key], key, owner); err != nil {
			return err
		}
	}
	return nil
}

func (v *visitor) messagePrefix(owner object) string {
	return fmt.Sprintf("line %d: %s %s: ", v.line, stringField(owner, "kind"), namespacedName(owner).name)
}

func (v *visitor) injectIntoTemplate(template, owner object) error {
	before := deepCopy(template)
	v.options.namespace = namespacedName(owner).namespace
	p := newPod(template, v.options, func(kind, name string) *dataSource {
		return v.sources[sourceName{kind: kind, namespace: namespacedName(owner).namespace, name: name}]
	})
	if namespace := namespacedName(owner).namespace; v.options.Values.excludesNamespace(namespace) &&
		p.injectLabel != "false" {
		v.Warnings = append(v.Warnings,
			v.messagePrefix(owner)+"no sidecar was added, because "+namespace+" is in excludedNamespaces")
		return nil
	}

	warnings, err := p.reconcileSidecar()
	if err != nil {
		return fmt.Errorf("%s%w", v.messagePrefix(owner), err)
	}
	if p.injectLabel != "" && p.injectLabel != "true" && p.injectLabel != "false" {
		warnings = append(warnings,
			`the label ackproxy.io/inject has no effect unless it is "true" or "false", in lower case`)
	}

	warnings = append(warnings, p.ineffectiveAnnotationWarnings(owner)...)
	if p.injectLabel != "false" && !equalJSON(before, template) {
		warnings = append(warnings, v.hashedRulesWarnings(p.ackproxyAnnotation("rules"), v.options.namespace)...)
	}
	for _, w := range warnings {
		v.Warnings = append(v.Warnings, v.messagePrefix(owner)+w)
	}

	if p.injectLabel == "false" {
		v.OptedOut++
	}
	if !equalJSON(before, template) {
		v.Changed++
	}
	return nil
}
