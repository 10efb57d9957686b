package serde

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Fields returns the values at a path in the raw bytes of a key or value, as a filter compares them: strings without
// their quotes, other scalars by their literals, and objects as JSON. An array stands for each of its items, unless the
// path has an index. The path may leave out the branch of an Avro union.
//
// It returns no values for a missing field, for null, and for text that is not JSON. It returns the error of Decode.
func (d *Decoder) Fields(ctx context.Context, data []byte, path []string) ([]string, error) {
	if id := schemaID(data); id != 0 {
		return d.fieldsWithSchema(ctx, id, data[headerSize:], path)
	}
	if !isText(data) {
		return nil, ErrBinary
	}

	text := trimBOM(data)
	if !beginsLikeJSON(text) {
		return nil, nil
	}
	if isTooDeep(text) {
		return nil, errTooDeep
	}
	return findFields(text, nil, path), nil
}

func (d *Decoder) fieldsWithSchema(ctx context.Context, id int, payload []byte, path []string) ([]string, error) {
	schema, err := d.findSchema(ctx, id)
	if err != nil {
		return nil, err
	}

	if avro, ok := schema.(*avroSchema); ok {
		var r avroRenderer
		if err := r.renderPayload(avro.root, payload); err != nil {
			return nil, err
		}
		return findFields(r.text, r.tagOffsets, path), nil
	}

	text, err := schema.render(payload)
	if err != nil {
		return nil, err
	}
	return findFields(text, nil, path), nil
}

var jsonDecoders = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

// findFields returns nil if the text is not JSON.
func findFields(text []byte, tagOffsets []int, path []string) []string {
	decoder := jsonDecoders.Get().(*jsontext.Decoder)
	defer jsonDecoders.Put(decoder)
	decoder.Reset(bytes.NewBuffer(text), lenientJSON)

	finder := fieldFinder{text: text, tagOffsets: tagOffsets, decoder: decoder}
	err := finder.searchValue(path)
	if err != nil || len(bytes.Trim(text[decoder.InputOffset():], jsonSpace)) > 0 {
		return nil
	}
	return finder.found
}

type fieldFinder struct {
	text       []byte
	tagOffsets []int
	decoder    *jsontext.Decoder
	found      []string
}

func (f *fieldFinder) searchValue(path []string) error {
	kind := f.decoder.PeekKind()
	if kind == jsontext.KindBeginArray {
		return f.searchItems(path)
	}

	if kind == jsontext.KindBeginObject {
		_, isTag := slices.BinarySearch(f.tagOffsets, nextTokenOffset(f.text, f.decoder))
		if isTag || len(path) > 0 {
			return f.searchMembers(path, isTag)
		}
	}

	value, err := f.decoder.ReadValue()
	if err == nil && len(path) == 0 {
		f.found = append(f.found, formatField(value))
	}
	return err
}

func formatField(value jsontext.Value) string {
	if value.Kind() == jsontext.KindString {
		return string(unquote(value))
	}

	compact, _ := jsontext.AppendFormat(nil, value, lenientJSON) // the decoder has checked it
	return string(compact)
}

func unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}

	text, _ := jsontext.AppendUnquote(nil, quoted) // half of a surrogate pair becomes U+FFFD
	return text
}

func (f *fieldFinder) searchItems(path []string) error {
	if _, err := f.decoder.ReadToken(); err != nil {
		return err
	}

	for i := 0; f.decoder.PeekKind() != jsontext.KindEndArray; i++ {
		rest := path
		if len(path) > 0 && path[0] == strconv.Itoa(i) {
			rest = path[1:]
		} else if len(path) > 0 && f.decoder.PeekKind() == jsontext.KindBeginArray && isIndex(path[0]) {
			// The index selects an item of this array, and not of the arrays in it.
			if err := f.decoder.SkipValue(); err != nil {
				return err
			}
			continue
		}

		if err := f.searchValue(rest); err != nil {
			return err
		}
	}

	_, err := f.decoder.ReadToken()
	return err
}

func isIndex(part string) bool {
	return part != "" && strings.Trim(part, "0123456789") == ""
}

func (f *fieldFinder) searchMembers(path []string, isTag bool) error {
	if _, err := f.decoder.ReadToken(); err != nil {
		return err
	}

	for f.decoder.PeekKind() != jsontext.KindEndObject {
		name, err := f.decoder.ReadValue()
		if err != nil {
			return err
		}

		if rest, matches := cutName(path, unquote(name)); matches || isTag {
			err = f.searchValue(rest)
		} else {
			_, err = f.decoder.ReadValue()
		}
		if err != nil {
			return err
		}
	}

	_, err := f.decoder.ReadToken()
	return err
}

// cutName removes a name from the start of a path. A name with dots takes several parts. Without a match, it returns
// the whole path.
func cutName(path []string, name []byte) (rest []string, ok bool) {
	for i, part := range path {
		if string(name) == part {
			return path[i+1:], true
		}
		if len(name) <= len(part) || name[len(part)] != '.' || string(name[:len(part)]) != part {
			break
		}
		name = name[len(part)+1:]
	}
	return path, false
}
