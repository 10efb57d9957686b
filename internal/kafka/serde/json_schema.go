package serde

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

var errNotJSON = mismatchError("it is not JSON")

// jsonSchema implements schema. It checks the names, types, enums and required fields of what an edit changes. It is no
// validator: the original may be invalid, and an edit may repair only a part of it.
type jsonSchema struct {
	root      any
	documents map[string]any // the references, by their names and ids
}

func (*jsonSchema) format() Format { return FormatJSONSchema }

func compileJSONSchema(source schemaSource) (schema, error) {
	s := &jsonSchema{documents: map[string]any{}}
	if err := json.Unmarshal([]byte(source.text), &s.root, lenientJSON); err != nil {
		return nil, err
	}
	s.addByID(s.root)

	for _, reference := range source.references {
		var document any
		if err := json.Unmarshal([]byte(reference.text), &document, lenientJSON); err != nil {
			return nil, fmt.Errorf("reference %s: %w", reference.name, err)
		}
		s.documents[reference.name] = document
		s.addByID(document)
	}
	return s, nil
}

func (s *jsonSchema) addByID(document any) {
	keywords, _ := document.(map[string]any)
	if id, ok := keywords["$id"].(string); ok {
		s.documents[strings.TrimSuffix(id, "#")] = document
	}
}

func (*jsonSchema) render(payload []byte) ([]byte, error) {
	if isTooDeep(payload) {
		return nil, errTooDeep
	}
	if !utf8.Valid(payload) || !jsontext.Value(payload).IsValid(lenientJSON) {
		return nil, errNotJSON
	}
	return unescapeJSON(payload), nil
}

func (s *jsonSchema) edit(payload []byte, _, edited *node) ([]byte, error) {
	original, err := parseTree(payload) // the shown text has other escapes
	if err != nil {
		return nil, err
	}

	root := subschema{value: s.root, document: s.root}
	if err := s.checkChanges([]subschema{root}, original, edited); err != nil {
		return nil, err
	}
	return spliceJSON(original, edited), nil
}

// subschema is a part of a schema.
type subschema struct {
	value    any
	document any // in which a $ref such as #/definitions/Address is looked up

	// isAlternative is set below anyOf and the like, where a value may follow another subschema instead.
	isAlternative bool
}

func (s subschema) keyword(name string) any {
	keywords, _ := s.value.(map[string]any)
	return keywords[name]
}

func (s subschema) listKeyword(name string) []any {
	list, _ := s.keyword(name).([]any)
	return list
}

func (s subschema) mapKeyword(name string) map[string]any {
	members, _ := s.keyword(name).(map[string]any)
	return members
}

func (s subschema) child(value any) subschema {
	s.value = value
	return s
}

// expand adds the subschemas that apply to the same value through $ref, allOf and the like.
func (s *jsonSchema) expand(schemas []subschema) []subschema {
	const maxSubschemas = 1000

	schemas = slices.Clone(schemas)
	isFollowed := map[string]bool{}
	for i := 0; i < len(schemas) && len(schemas) < maxSubschemas; i++ {
		current := schemas[i]
		if ref, ok := current.keyword("$ref").(string); ok {
			if key := fmt.Sprintf("%p %s", current.document, ref); !isFollowed[key] {
				isFollowed[key] = true
				schemas = append(schemas, s.resolveRef(current, ref))
			}
		}
		for _, part := range current.listKeyword("allOf") {
			schemas = append(schemas, current.child(part))
		}

		current.isAlternative = true
		conditional := []any{current.keyword("then"), current.keyword("else")}
		for _, part := range slices.Concat(current.listKeyword("anyOf"), current.listKeyword("oneOf"), conditional) {
			if part != nil {
				schemas = append(schemas, current.child(part))
			}
		}
	}
	return schemas
}

// resolveRef looks only in the documents from the registry. What it does not find has no keywords.
func (s *jsonSchema) resolveRef(from subschema, ref string) subschema {
	name, fragment, _ := strings.Cut(ref, "#")
	if name != "" {
		from.document = s.findDocument(name)
	}

	from.value = from.document
	pointer, _ := url.PathUnescape(fragment)
	for token := range jsontext.Pointer(pointer).Tokens() {
		from.value = from.keyword(token)
	}
	return from
}

func (s *jsonSchema) findDocument(name string) any {
	if document, ok := s.documents[name]; ok {
		return document
	}
	for _, known := range slices.Sorted(maps.Keys(s.documents)) {
		if path.Base(known) == path.Base(name) { // one of the two is relative
			return s.documents[known]
		}
	}
	return nil
}

// checkChanges takes nil as the original of a new value.
func (s *jsonSchema) checkChanges(schemas []subschema, original, edited *node) error {
	if edited.equals(original) {
		return nil
	}

	schemas = s.expand(schemas)
	if err := checkJSONType(schemas, edited); err != nil {
		return err
	}

	switch edited.kind {
	case jsontext.KindBeginObject:
		return s.checkMembers(schemas, original, edited)
	case jsontext.KindBeginArray:
		return s.checkItems(schemas, original, edited)
	default:
		return checkJSONEnum(schemas, edited)
	}
}

func checkJSONType(schemas []subschema, edited *node) error {
	var allowed []string
	for _, schema := range schemas {
		for _, value := range append(slices.Clip(schema.listKeyword("type")), schema.keyword("type")) {
			if name, ok := value.(string); ok && !slices.Contains(allowed, name) {
				allowed = append(allowed, name)
			}
		}
	}

	if len(allowed) == 0 || slices.ContainsFunc(allowed, edited.hasJSONType) {
		return nil
	}
	return edited.wrongType("of the type " + strings.Join(allowed, " or "))
}

func (n *node) hasJSONType(name string) bool {
	switch n.kind {
	case jsontext.KindBeginObject:
		return name == "object"
	case jsontext.KindBeginArray:
		return name == "array"
	case jsontext.KindString:
		return name == "string"
	case jsontext.KindNull:
		return name == "null"
	case jsontext.KindNumber:
		_, err := n.wholeNumberText()
		return name == "number" || (name == "integer" && err == nil)
	default:
		return name == "boolean"
	}
}

func checkJSONEnum(schemas []subschema, edited *node) error {
	var value any
	if err := json.Unmarshal(edited.raw(), &value, lenientJSON); err != nil {
		return nil // a number beyond a double, to which no enum can be compared
	}

	for _, schema := range schemas {
		symbols := schema.listKeyword("enum")
		if schema.isAlternative || symbols == nil || slices.Contains(symbols, value) {
			continue
		}

		var names []string
		for _, symbol := range symbols {
			names = append(names, fmt.Sprint(symbol))
		}
		return fmt.Errorf("must be one of %s", listNames(names))
	}
	return nil
}

func (s *jsonSchema) checkMembers(schemas []subschema, original, edited *node) error {
	for _, member := range edited.children {
		originalMember := original.member(member.name)
		if member.equals(originalMember) {
			continue
		}

		described := findMemberSchemas(schemas, member.name)
		if len(described) == 0 && originalMember == nil {
			if known, isClosed := listProperties(schemas); isClosed {
				return unknownFieldError(member.name, known)
			}
		}
		if err := s.checkChanges(described, originalMember, member); err != nil {
			return inField(member.name, err)
		}
	}
	return checkRequired(schemas, original, edited)
}

func checkRequired(schemas []subschema, original, edited *node) error {
	isNew := original == nil || original.kind != jsontext.KindBeginObject
	for _, schema := range schemas {
		for _, value := range schema.listKeyword("required") {
			name, _ := value.(string)
			isLost := edited.member(name) == nil && (isNew || original.member(name) != nil)
			if isLost && !schema.isAlternative {
				return inField(name, errors.New("is missing, and the schema requires it"))
			}
		}
	}
	return nil
}

// findMemberSchemas leaves out "additionalProperties": true, which allows a mistyped name but does not know it.
func findMemberSchemas(schemas []subschema, name string) []subschema {
	var found []subschema
	for _, schema := range schemas {
		countBefore := len(found)
		if property, ok := schema.mapKeyword("properties")[name]; ok {
			found = append(found, schema.child(property))
		}
		for pattern, property := range schema.mapKeyword("patternProperties") {
			if matches, _ := regexp.MatchString(pattern, name); matches {
				found = append(found, schema.child(property))
			}
		}
		if others := schema.mapKeyword("additionalProperties"); len(others) > 0 && len(found) == countBefore {
			found = append(found, schema.child(others))
		}
	}
	return found
}

// listProperties also reports whether the schemas say which names an object has. If not, it may have any.
func listProperties(schemas []subschema) (names []string, isClosed bool) {
	for _, schema := range schemas {
		names = slices.AppendSeq(names, maps.Keys(schema.mapKeyword("properties")))
		isClosed = isClosed || schema.keyword("additionalProperties") == false
	}

	slices.Sort(names)
	return slices.Compact(names), isClosed || len(names) > 0
}

func (s *jsonSchema) checkItems(schemas []subschema, original, edited *node) error {
	for i, origin := range pairItems(original.items(), edited.children) {
		var described []subschema
		for _, schema := range schemas {
			tuple := slices.Concat(schema.listKeyword("prefixItems"), schema.listKeyword("items"))
			if i < len(tuple) {
				described = append(described, schema.child(tuple[i]))
			} else if items := schema.mapKeyword("items"); items != nil {
				described = append(described, schema.child(items))
			}
		}

		if err := s.checkChanges(described, itemAt(original.items(), origin), edited.children[i]); err != nil {
			return inField(strconv.Itoa(i), err)
		}
	}
	return nil
}
