package consumertest

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/chaos"
)

const (
	maxRecords    = 100_000
	maxRecordSize = 990_000 // fits a batch of the brokers' default size
)

// Record is a record for the consumer.
type Record struct {
	Key, Value []byte // nil: null
	Headers    []kgo.RecordHeader
	ID         string // names the record in the evidence of work; may be empty
	Poison     bool   // the consumer need not work on it
}

// buildRecords returns the user's records, or generated ones if there are none, with the scenario's poison records.
func buildRecords(t chaos.Traffic, userRecords []Record) []Record {
	all := slices.Clone(userRecords)
	for i := 0; userRecords == nil && i < t.Records; i++ {
		key := fmt.Sprintf("record-%06d", i)
		all = append(all, Record{Key: []byte(key), Value: fmt.Appendf(nil, `{"id":%q}`, key), ID: key})
	}

	for i, n := 0, len(all); i < t.Poison; i++ {
		poison := Record{
			Key:     fmt.Appendf(nil, "poison-%06d", i),
			Value:   []byte("\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff{poison"),
			Headers: all[0].Headers,
			Poison:  true,
		}
		// not at the edge of a batch
		all = slices.Insert(all, min(len(all), n*(i+1)/(t.Poison+1)+3*t.Partitions), poison)
	}

	return all
}

// ParseRecords reads JSON lines. An error begins with the name of the file and the number of the line.
func ParseRecords(name string, text []byte) (all []Record, err error) {
	n := 0
	for line := range bytes.Lines(text) {
		n++
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}

		r, err := parseRecord(bytes.TrimSpace(line))
		if len(all) == maxRecords {
			err = fmt.Errorf("there are more than %d records", maxRecords)
		}
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", name, n, err)
		}
		all = append(all, r)
	}

	if !slices.ContainsFunc(all, func(r Record) bool { return !r.Poison }) {
		return nil, fmt.Errorf("%s:1: there is no record to work on (%s)", name, recordHint)
	}
	return all, nil
}

const recordHint = `write one object per line, as in {"key": "a-1", "value": {"amount": 5}}`

func parseRecord(line []byte) (r Record, err error) {
	if !utf8.Valid(line) {
		return r, errors.New("the line is not UTF-8 (save the file as UTF-8; use value_base64 for binary data)")
	}
	if err := json.Unmarshal(line, new(json.RawMessage)); err != nil {
		return r, fmt.Errorf("%w (%s)", err, recordHint)
	}

	f, err := parseFields(line, "key", "key_base64", "value", "value_base64", "headers", "id", "poison")
	if err != nil {
		return r, err
	}
	if f["value"] == nil && f["value_base64"] == nil {
		return r, errors.New(`the record has no value (write value or value_base64; "value": null is a tombstone)`)
	}
	if f["poison"] != nil && json.Unmarshal(f["poison"], &r.Poison) != nil {
		return r, errors.New("poison is neither true nor false")
	}

	var errs [3]error
	r.Key, errs[0] = f.plainOrBase64("key")
	r.Value, errs[1] = f.plainOrBase64("value")
	r.Headers, errs[2] = parseHeaders(f["headers"])
	r.ID = strings.TrimSpace(cmp.Or(string(unquoteJSONValue(f["id"])), string(r.Key)))

	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value) + 6 // with their lengths
	}

	if size > maxRecordSize {
		return r, fmt.Errorf("the record has %d bytes, and the limit is %d", size, maxRecordSize)
	}
	return r, cmp.Or(errs[:]...)
}

// parseHeaders reads an object of names and values, or a list of objects with key and value.
func parseHeaders(raw json.RawMessage) (all []kgo.RecordHeader, err error) {
	var list []json.RawMessage
	if raw != nil && json.Unmarshal(raw, &list) != nil {
		err = eachField(raw, func(name string, value json.RawMessage) error {
			all = append(all, kgo.RecordHeader{Key: name, Value: unquoteJSONValue(value)})
			return nil
		})
	}

	for _, item := range list {
		f, problem := parseFields(item, "key", "value", "value_base64")
		value, invalid := f.plainOrBase64("value")
		err = cmp.Or(err, problem, invalid)
		if err == nil && unquoteJSONValue(f["key"]) == nil {
			err = errors.New("a header has no key")
		}
		all = append(all, kgo.RecordHeader{Key: string(unquoteJSONValue(f["key"])), Value: value})
	}

	if err != nil {
		return nil, fmt.Errorf(`headers: %w (write {"name": "text"}, or [{"key": "name", "value_base64": "AAE="}])`,
			err)
	}
	return all, nil
}

type jsonFields map[string]json.RawMessage

func parseFields(object []byte, known ...string) (jsonFields, error) {
	f := jsonFields{}
	return f, eachField(object, func(name string, value json.RawMessage) error {
		switch {
		case !slices.Contains(known, name):
			return fmt.Errorf("unknown field %.40q: the fields are %s", name, strings.Join(known, ", "))
		case f[name] != nil:
			return fmt.Errorf("%s is there twice", name)
		}
		f[name] = value
		return nil
	})
}

// eachField visits the fields of valid JSON in their order, also repeated ones.
func eachField(object []byte, visit func(string, json.RawMessage) error) error {
	d := json.NewDecoder(bytes.NewReader(object))
	if open, _ := d.Token(); open != json.Delim('{') {
		return fmt.Errorf("%.20q is not a JSON object", object)
	}

	for d.More() {
		var value json.RawMessage
		name, err := d.Token()
		err = cmp.Or(err, d.Decode(&value))
		if err == nil {
			err = visit(name.(string), value)
		}
		if err != nil {
			return err
		}
	}

	return nil
}

// plainOrBase64 returns the field name, or the decoded field name_base64.
func (f jsonFields) plainOrBase64(name string) ([]byte, error) {
	plain := unquoteJSONValue(f[name])
	encoded := unquoteJSONValue(f[name+"_base64"])
	switch {
	case encoded == nil:
		return plain, nil
	case plain != nil:
		return nil, fmt.Errorf("there are both %s and %[1]s_base64: keep one", name)
	case f[name+"_base64"][0] != '"':
		return nil, fmt.Errorf("%s_base64 is not a string", name)
	}

	b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(fromURLAlphabet.Replace(string(encoded)), "=\r\n"))
	if err != nil {
		return nil, fmt.Errorf("%s_base64: %w", name, err)
	}
	return b, nil
}

var fromURLAlphabet = strings.NewReplacer("-", "+", "_", "/")

// unquoteJSONValue returns the text of a string, nil for null, and any other JSON as it is written.
func unquoteJSONValue(raw json.RawMessage) []byte {
	var text *string
	if json.Unmarshal(raw, &text) != nil {
		return raw
	}
	if text == nil {
		return nil
	}
	return []byte(*text)
}
