package codec

import (
	"reflect"
	"testing"
)

// The shapes that are learnt from the walks agree with the protocol.
func TestShapes(t *testing.T) {
	offsets := skipStep{kind: stepFixed, size: 16}
	for name, c := range map[string]struct {
		shape  *elementShape
		layout optionalFields
		least  int
		steps  []skipStep
	}{
		"int32":    {&int32Shape, 0, 4, []skipStep{{kind: stepFixed, size: 4}}},
		"AckBatch": {&ackBatchShape, 0, 18, []skipStep{offsets, {kind: stepCompact}, {kind: stepTags}}},
		"Listener": {&listenerShape, 0, 5, []skipStep{
			{kind: stepCompact},
			{kind: stepCompact},
			{kind: stepFixed, size: 2},
			{kind: stepTags},
		}},
		"AckResult": {&ackResultShape, 0, 17, []skipStep{
			{kind: stepFixed, size: 6},
			{kind: stepNullable},
			{kind: stepFixed, size: 8},
			{kind: stepTags},
			{kind: stepTags},
		}},
		"AckPartition": {&ackPartitionShape, 0, 6,
			[]skipStep{{kind: stepFixed, size: 4}, {kind: stepArray, elem: &ackBatchShape}, {kind: stepTags}}},
		"AckPartition, v0 of ShareFetch": {&ackPartitionShape, hasMaxBytes, 10,
			[]skipStep{{kind: stepFixed, size: 8}, {kind: stepArray, elem: &ackBatchShape}, {kind: stepTags}}},
		"AckResult, leader tagged": {&ackResultShape, leaderTagged, 8, []skipStep{
			{kind: stepFixed, size: 6},
			{kind: stepNullable},
			{kind: stepTags},
		}},
		"AcquiredRecord": {&acquiredRecordShape, 0, 19, []skipStep{
			{kind: stepFixed, size: 18},
			{kind: stepTags},
		}},
	} {
		got := c.shape[c.layout]
		if got.least != c.least || !reflect.DeepEqual(got.steps, c.steps) {
			t.Errorf("%s: %+v, want %d %+v", name, got, c.least, c.steps)
		}
	}
}

// Skipping over elements ends at the same place as a walk, or leaves the work to the walk.
func TestSkim(t *testing.T) {
	for name, c := range map[string]struct {
		steps []skipStep
		bytes string
		ok    bool
	}{
		"fixed":                     {[]skipStep{{kind: stepFixed, size: 2}}, "ab", true},
		"fixed, cut":                {[]skipStep{{kind: stepFixed, size: 2}}, "a", false},
		"bool":                      {[]skipStep{{kind: stepBool}}, "\x01", true},
		"bool of 2":                 {[]skipStep{{kind: stepBool}}, "\x02", false},
		"no bool":                   {[]skipStep{{kind: stepBool}}, "", false},
		"no tags":                   {[]skipStep{{kind: stepTags}}, "\x00", true},
		"tags":                      {[]skipStep{{kind: stepTags}}, "\x01\x00\x00", false},
		"string":                    {[]skipStep{{kind: stepCompact}}, "\x02a", true},
		"string, cut":               {[]skipStep{{kind: stepCompact}}, "\x03a", false},
		"string, no length":         {[]skipStep{{kind: stepCompact}}, "", false},
		"string, null":              {[]skipStep{{kind: stepCompact}}, "\x00", false},
		"nullable, null":            {[]skipStep{{kind: stepNullable}}, "\x00", true},
		"length of two bytes":       {[]skipStep{{kind: stepCompact}}, "\x81\x01" + string(make([]byte, 128)), true},
		"length longer than needed": {[]skipStep{{kind: stepCompact}}, "\x82\x00a", false},
		"length of three bytes": {
			[]skipStep{{kind: stepCompact}},
			"\x81\x80\x01" + string(make([]byte, 1<<14)),
			false,
		},
		"length, cut":     {[]skipStep{{kind: stepCompact}}, "\x82", false},
		"array":           {[]skipStep{{kind: stepArray, elem: &int32Shape}}, "\x02abcd", true},
		"array, null":     {[]skipStep{{kind: stepArray, elem: &int32Shape}}, "\x00", false},
		"array, too many": {[]skipStep{{kind: stepArray, elem: &int32Shape}}, "\x03abcd", false},
		"array of odd elements": {
			[]skipStep{{kind: stepArray, elem: &listenerShape}},
			"\x02\x01\x01ab\x01\x00\x00",
			false,
		},
	} {
		var s elementShape
		s[0].steps = c.steps
		end, ok := s.trySkipElements([]byte(c.bytes), 0, 1, 0)
		if ok != c.ok || ok && end != len(c.bytes) {
			t.Errorf("%s: skipped %d of %d bytes with ok = %v, want %v", name, end, len(c.bytes), ok, c.ok)
		}
	}
}

// A bool must not count as a fixed byte, because only two of its values are normal. No element has a bool so far.
func TestLearnBool(t *testing.T) {
	var l stepRecorder
	l.Field(Field{Type: Int8, Len: 1})
	l.Field(Field{Type: Bool, Len: 1})
	l.Field(Field{Type: Int8, Len: 1})
	want := stepRecorder{{kind: stepFixed, size: 1}, {kind: stepBool}, {kind: stepFixed, size: 1}}
	if !reflect.DeepEqual(l, want) {
		t.Errorf("steps: got %+v, want %+v", l, want)
	}
}
