package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// TestAuditPage compares the fields in docs/reference/audit.md with the type event.Event. The meaning of a field is the
// comment at the end of its line.
func TestAuditPage(t *testing.T) {
	t.Parallel()
	types := parseEventTypes(t)
	var b strings.Builder
	b.WriteString("| Field | Meaning |\n|---|---|\n")

	for _, f := range types.fields(types["Event"]) {
		if f.meaning != "" || len(f.members) == 0 {
			b.WriteString(f.row(t, ""))
			continue
		}
		for _, member := range f.members {
			b.WriteString(member.row(t, f.names[0]+"."))
		}
	}
	compareBlock(t, "../../docs/reference/audit.md", b.String())
}

// auditField is a line of a struct, with the names that its fields have in JSON.
type auditField struct {
	names   []string
	meaning string
	members []auditField
}

// quotedValue matches a value in quotes, which the page shows as code.
var quotedValue = regexp.MustCompile(`"([^"]+)"`)

func (f auditField) row(t *testing.T, prefix string) string {
	t.Helper()
	if f.meaning == "" {
		t.Errorf("the field %s%s of an event has no comment", prefix, f.names[0])
	}

	meaning := quotedValue.ReplaceAllString(f.meaning, "`$1`")
	var members []string
	for _, m := range f.members {
		members = append(members, m.names...)
	}

	if len(members) > 0 {
		meaning += ". Fields: `" + strings.Join(members, "`, `") + "`"
	}
	return fmt.Sprintf("| `%s%s` | %s |\n", prefix, strings.Join(f.names, "`, `"+prefix), meaning)
}

// eventTypes has the types of the package event by name.
type eventTypes map[string]ast.Expr

func parseEventTypes(t *testing.T) eventTypes {
	t.Helper()
	types := eventTypes{}
	for _, name := range []string{"event.go", "deadletter.go"} {
		file, err := parser.ParseFile(token.NewFileSet(), "../../policy/audit/event/"+name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.TypeSpec); ok {
				types[spec.Name.Name] = spec.Type
			}
		}
	}

	delete(types, "Forwarded") // in JSON it is a word or a list, and no object
	return types
}

// fields returns the fields of a struct, or of a list of structs. Other types have none.
func (types eventTypes) fields(of ast.Expr) []auditField {
	switch x := of.(type) {
	case *ast.Ident:
		return types.fields(types[x.Name])
	case *ast.StarExpr:
		return types.fields(x.X)
	case *ast.ArrayType:
		return types.fields(x.Elt)
	case *ast.StructType:
		var all []auditField
		for _, f := range x.Fields.List {
			members := types.fields(f.Type)
			if len(f.Names) == 0 { // embedded
				all = append(all, members...)
				continue
			}
			all = append(all, auditField{jsonNames(f), strings.TrimSpace(f.Comment.Text()), members})
		}
		return all
	}

	return nil
}

func jsonNames(f *ast.Field) []string {
	if f.Tag != nil {
		tag := reflect.StructTag(strings.Trim(f.Tag.Value, "`"))
		name, _, _ := strings.Cut(tag.Get("json"), ",")
		return []string{name}
	}
	var names []string
	for _, name := range f.Names {
		names = append(names, strings.ToLower(name.Name))
	}
	return names
}
