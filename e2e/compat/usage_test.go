package compat

import (
	"fmt"
	"go/types"
	"strings"
)

// usageProgram returns Go source that compiles only while all exported names of the packages keep their types.
func usageProgram(packages []*types.Package) string {
	u := usage{imports: map[string]string{}}
	for _, object := range exported(packages) {
		if generic, ok := object.Type().(interface{ TypeParams() *types.TypeParamList }); ok && generic.TypeParams().Len() > 0 {
			continue // left to apidiff
		}
		name := u.qualify(object.Pkg()) + "." + object.Name()
		switch object := object.(type) {
		case *types.TypeName:
			u.useType(name, object.Type())
		case *types.Const:
			fmt.Fprintf(&u.body, "const _ %s = %s\n", u.typeName(object.Type()), name)
		default:
			u.assign(object.Type(), name)
		}
	}
	header := "package usage\n"
	for path, name := range u.imports {
		header += fmt.Sprintf("import %s %q\n", name, path)
	}
	return header + "func _() {\n" + u.body.String() + "}\n"
}

type usage struct {
	imports map[string]string // names by path
	body    strings.Builder
}

func (u *usage) qualify(p *types.Package) string {
	if u.imports[p.Path()] == "" {
		u.imports[p.Path()] = fmt.Sprint(p.Name(), "_", len(u.imports))
	}
	return u.imports[p.Path()]
}

// typeName returns "" for a type that a user cannot write.
func (u *usage) typeName(t types.Type) string {
	if basic, ok := t.(*types.Basic); ok && basic.Info()&types.IsUntyped != 0 || len(hiddenTypes(t)) > 0 {
		return ""
	}
	return types.TypeString(t, u.qualify)
}

func (u *usage) assign(t types.Type, value string) {
	fmt.Fprintf(&u.body, "var _ %s = %s\n", u.typeName(t), value)
}

func (u *usage) useType(name string, t types.Type) {
	value, sealed := "(*new("+name+"))", false
	u.assign(t, value)
	if types.Comparable(t) {
		fmt.Fprintf(&u.body, "var _ map[%s]bool\n", name)
	}
	for _, member := range members(t) {
		selector := value + "." + member.Name()
		u.assign(member.Type(), selector)
		if _, isField := member.(*types.Var); isField { // a promoted field is not enough for a literal
			fmt.Fprintf(&u.body, "_ = %s{%s: %s}\n", name, member.Name(), selector)
		}
	}
	switch underlying := t.Underlying().(type) {
	case *types.Struct:
		return
	case *types.Interface:
		sealed = underlying.NumMethods() > len(members(t))
	}
	if literal := u.typeName(t.Underlying()); literal != "" && !sealed { // an interface must not gain methods
		fmt.Fprintf(&u.body, "_ = %s(*new(%s))\n", name, literal)
	}
}

func exported(packages []*types.Package) (all []types.Object) {
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			if object := p.Scope().Lookup(name); object.Exported() {
				all = append(all, object)
			}
		}
	}
	return all
}

// members returns the exported fields and methods of a type.
func members(t types.Type) (all []types.Object) {
	if s, ok := t.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			if field.Exported() {
				all = append(all, field)
			}
		}
	}
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		if method.Obj().Exported() {
			all = append(all, method.Obj())
		}
	}
	return all
}

// hiddenTypes returns the internal and unexported types that are needed to write t.
func hiddenTypes(t types.Type) (hidden []*types.TypeName) {
	isHidden := func(name *types.TypeName) bool {
		return name.Pkg() != nil && (!name.Exported() || strings.Contains(name.Pkg().Path()+"/", "/internal/"))
	}
	switch t := t.(type) {
	case *types.Alias:
		if isHidden(t.Obj()) {
			return hiddenTypes(t.Rhs())
		}
	case *types.Named:
		if isHidden(t.Obj()) {
			hidden = append(hidden, t.Obj())
		}
		for argument := range t.TypeArgs().Types() {
			hidden = append(hidden, hiddenTypes(argument)...)
		}
	case *types.Map:
		return append(hiddenTypes(t.Key()), hiddenTypes(t.Elem())...)
	case interface{ Elem() types.Type }:
		return hiddenTypes(t.Elem())
	case *types.Signature:
		return append(hiddenTypes(t.Params()), hiddenTypes(t.Results())...)
	case *types.Tuple:
		for v := range t.Variables() {
			hidden = append(hidden, hiddenTypes(v.Type())...)
		}
	case *types.Struct, *types.Interface:
		for _, member := range members(t) {
			hidden = append(hidden, hiddenTypes(member.Type())...)
		}
	}
	return hidden
}
