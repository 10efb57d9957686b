package redrive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// This file has the conditions on a record's value, which is decoded for them.

// valueKey is the key of a condition on the whole value. With a dot, it begins the path of a field.
const valueKey = "value"

// ValueDecoder gives a filter the readable form of values.
type ValueDecoder interface {
	// SearchText returns a whole value as text.
	SearchText(ctx context.Context, value []byte) ([]byte, error)
	// Fields returns the texts at a path in a value.
	Fields(ctx context.Context, value []byte, path []string) ([]string, error)
}

// Undecodable counts the failed records that a filter might have selected, if it could have decoded their values.
type Undecodable struct {
	Records   int
	NotClosed int          // the part of Records that is open, unconfirmed or scheduled
	First     letter.Place // the source record of one of them; one that is not closed, if there is any
	Cause     error        // for First
}

// valueReader is shared by the copies of a Filter.
type valueReader struct {
	ctx        context.Context
	decoder    ValueDecoder
	otherTerms []filterTerm

	isClosed      map[uint64]bool // by siblingHash, for each undecodable value
	cause         error
	first         letter.Place
	isFirstClosed bool
}

func newValueReader() *valueReader {
	return &valueReader{ctx: context.Background(), decoder: (*serde.Decoder)(nil), isClosed: map[uint64]bool{}}
}

// SetDecoder lets the filter, and its copies, read more than text and JSON. ctx ends the requests of the decoder.
func (f Filter) SetDecoder(ctx context.Context, decoder ValueDecoder) {
	if f.values != nil {
		f.values.ctx = ctx
		f.values.decoder = decoder
	}
}

// Undecodable returns what the filter and its copies have passed over so far.
func (f Filter) Undecodable() Undecodable {
	if f.values == nil {
		return Undecodable{}
	}

	count := Undecodable{Records: len(f.values.isClosed), First: f.values.first, Cause: f.values.cause}
	for _, isClosed := range f.values.isClosed {
		if !isClosed {
			count.NotClosed++
		}
	}
	return count
}

// takeCause returns why a value could not be decoded, if one could not since the last call.
func (v *valueReader) takeCause() error {
	cause := v.cause
	v.cause = nil
	clear(v.isClosed)
	return cause
}

func isValueKey(key string) bool { return key == valueKey || strings.HasPrefix(key, valueKey+".") }

// putValueTermsLast spares the decoding of the values that another condition rules out.
func (f *Filter) putValueTermsLast() {
	isOnValue := func(t filterTerm) bool { return isValueKey(t.key) }
	others := slices.DeleteFunc(slices.Clone(f.terms), isOnValue)
	onValue := slices.DeleteFunc(f.terms, func(t filterTerm) bool { return !isOnValue(t) })
	f.values.otherTerms = others
	f.terms = slices.Concat(others, onValue)
}

// newMatcher returns the matcher of a condition on the value.
func (v *valueReader) newMatcher(t filterTerm) (matcher, error) {
	fieldPath := strings.Split(t.key, ".")[1:]
	if slices.Contains(fieldPath, "") {
		return nil, errors.New("a field has no name (write a path such as value.customer.id)")
	}
	for _, pattern := range t.values {
		if _, err := path.Match(pattern, ""); err != nil {
			return nil, fmt.Errorf(`%q is not a pattern (write \[ for a bracket, and \\ for a backslash)`, pattern)
		}
	}

	matchesText := func(text string) bool {
		return slices.ContainsFunc(t.values, func(pattern string) bool { return pattern == text || matchesGlob(pattern, text) })
	}
	return func(dead *deadLetter, now time.Time) bool {
		if dead.record == nil || dead.lacksField(t.key) {
			return false
		}
		texts, err := v.readTexts(dead.record.Value, fieldPath)
		if err != nil {
			v.countUndecodable(dead, now, err)
			return false
		}
		return t.negated != slices.ContainsFunc(texts, matchesText)
	}, nil
}

// jsonStringUnescaper lets a pattern have a text as it is, and not as JSON writes it.
var jsonStringUnescaper = strings.NewReplacer(`\\`, `\`, `\"`, `"`)

func (v *valueReader) readTexts(value []byte, fieldPath []string) ([]string, error) {
	if len(fieldPath) > 0 {
		return v.decoder.Fields(v.ctx, value, fieldPath)
	}
	text, err := v.decoder.SearchText(v.ctx, value)
	if bytes.IndexByte(text, '\\') < 0 {
		return []string{string(text)}, err
	}
	return []string{string(text), jsonStringUnescaper.Replace(string(text))}, err
}

// countUndecodable checks the other conditions itself, because a command checks those on the state only later.
func (v *valueReader) countUndecodable(dead *deadLetter, now time.Time, cause error) {
	others := Filter{terms: v.otherTerms}
	if isSourceRecord := dead.dlqTopic == ""; isSourceRecord { // its dead letter has met the rest
		_, others = others.splitByPayload()
	}
	if !others.matchesDeadLetter(dead, now) {
		return
	}

	wasClosed, isKnown := v.isClosed[dead.siblingHash()]
	v.isClosed[dead.siblingHash()] = dead.isClosed() && (wasClosed || !isKnown)
	if v.cause == nil || (v.isFirstClosed && !dead.isClosed()) {
		v.cause = cause
		v.first = letter.Place{Topic: dead.Topic, Partition: dead.Partition, Offset: dead.Offset}
		v.isFirstClosed = dead.isClosed()
	}
}
