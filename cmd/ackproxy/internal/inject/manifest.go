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
	Image  string  // of the sidecar, unless the pod has an annotation; empty means that of the values
	Values *Values // nil means the defaults of the chart, and that a sidecar from an earlier injection keeps what it has

	namespace string // the current object's namespace; empty if it names none
}

// Manifest adds the sidecar to the pods and pod templates that need it. Other documents keep their text.
func Manifest(manifest []byte, options Options) (Result, error) {
	documents, err := read(manifest)
	if err != nil {
		return Result{}, err
	}
	v := visitor{options: options, sources: map[sourceName]*dataSource{}}
	for _, d := range documents {
		v.collect(d.value)
	}
	var out bytes.Buffer
	for _, d := range documents {
		v.line = d.line
		changed, after := v.Changed, clone(d.value)
		if err := v.visit(after, "", nil); err != nil {
			return Result{}, err
		}
		if v.Changed > changed {
			if d.text, err = d.write(after); err != nil {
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

func nameOf(o object) objectName {
	return objectName{text(child(o, "metadata"), "namespace"), text(child(o, "metadata"), "name")}
}

// visitor finds the pods of a manifest.
type visitor struct {
	Result
	options Options
	sources map[sourceName]*dataSource
	line    int // where the current document begins
}

func (v *visitor) collect(value any) {
	o, _ := value.(object)
	if kind := text(o, "kind"); kind == "ConfigMap" || kind == "Secret" {
		v.sources[sourceName{kind, nameOf(o).namespace, nameOf(o).name}] = newDataSource(o)
	}
	for _, item := range objects(o["items"]) {
		v.collect(item)
	}
}

// visit finds pod templates by their shape, so that it knows those of custom resources too. value stands under key in
// the Kubernetes object owner.
func (v *visitor) visit(value any, key string, owner object) error {
	for _, item := range objects(value) {
		if err := v.visit(item, key, owner); err != nil {
			return err
		}
	}
	o, _ := value.(object)
	if text(o, "kind") != "" && (owner == nil || o["metadata"] != nil) {
		owner = o
	}
	isPod := text(o, "kind") == "Pod" || strings.Contains(strings.ToLower(key), "template")
	switch {
	case o == nil, key == "status":
		return nil
	case isPod && objects(child(o, "spec")["containers"]) != nil:
		return v.inject(o, owner)
	case key == "env" && text(o, "name") == defaultVariable:
		v.Warnings = append(v.Warnings, v.place(owner)+defaultVariable+" is outside a pod template, so there is no place for a sidecar. Use the chart ackproxy-inject")
	}
	for _, key := range slices.Sorted(maps.Keys(o)) {
		if err := v.visit(o[key], key, owner); err != nil {
			return err
		}
	}
	return nil
}

func (v *visitor) place(owner object) string {
	return fmt.Sprintf("line %d: %s %s: ", v.line, text(owner, "kind"), nameOf(owner).name)
}

func (v *visitor) inject(template, owner object) error {
	before := clone(template)
	v.options.namespace = nameOf(owner).namespace
	p := newPod(template, v.options, func(kind, name string) *dataSource { return v.sources[sourceName{kind, nameOf(owner).namespace, name}] })
	if namespace := nameOf(owner).namespace; v.options.Values.excludes(namespace) && p.label != "false" {
		v.Warnings = append(v.Warnings, v.place(owner)+"no sidecar was added, because "+namespace+" is in excludedNamespaces")
		return nil
	}
	warnings, err := p.apply()
	if err != nil {
		return fmt.Errorf("%s%w", v.place(owner), err)
	}
	if p.label != "" && p.label != "true" && p.label != "false" {
		warnings = append(warnings, `the label ackproxy.io/inject has no effect unless it is "true" or "false", in lower case`)
	}
	warnings = append(warnings, p.strayAnnotations(owner)...)
	for _, w := range warnings {
		v.Warnings = append(v.Warnings, v.place(owner)+w)
	}
	if p.label == "false" {
		v.OptedOut++
	}
	if !equal(before, template) {
		v.Changed++
	}
	return nil
}
