package compat

import (
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testenv"
)

// TestExportedNames compares the exported Go names with their list. A released name stays for good, so each new one is a
// decision. That is why no flag updates the list.
func TestExportedNames(t *testing.T) {
	t.Parallel()
	testenv.Track(t)
	listed := set{}
	for _, name := range lines(read(t, "exported.txt")) {
		listed[name] = true
	}
	now := exportedNames(publicPackages(t, root(t)))
	for _, name := range slices.Sorted(maps.Keys(now)) {
		if !listed[name] {
			t.Errorf("a new exported name: %s\nIf a user outside this module needs it, add it to e2e/compat/exported.txt, "+
				"and name that user in the commit. Otherwise unexport it, or move it under internal/.", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if !now[name] {
			t.Errorf("%s is gone. If a release has it, keep it in deprecated.go. Otherwise remove it from e2e/compat/exported.txt.", name)
		}
	}
}

// exportedNames returns what another module can name, such as policy/dlq.Config and policy/dlq.Config.Rules.
func exportedNames(packages []*types.Package) set {
	names := set{}
	for _, object := range exported(packages) {
		name := strings.TrimPrefix(object.Pkg().Path(), module+"/") + "." + object.Name()
		names[name] = true
		if _, isType := object.(*types.TypeName); !isType {
			continue
		}
		for _, member := range append(members(object.Type()), promotedMembers(object.Type())...) {
			names[name+"."+member.Name()] = true
		}
	}
	return names
}

// promotedMembers returns the exported members that a struct gets from unexported embedded types.
func promotedMembers(t types.Type) (all []types.Object) {
	s, isStruct := t.Underlying().(*types.Struct)
	if !isStruct {
		return nil
	}
	for field := range s.Fields() {
		if !field.Embedded() || field.Exported() {
			continue
		}
		embedded := field.Type()
		if pointer, ok := embedded.(*types.Pointer); ok {
			embedded = pointer.Elem()
		}
		all = slices.Concat(all, members(embedded), promotedMembers(embedded))
	}
	return all
}
