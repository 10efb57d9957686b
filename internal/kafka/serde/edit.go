package serde

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// maxIndentedBytes limits an edited text before its indentation is known.
const maxIndentedBytes = 64 * MaxEditedBytes

var errEditedTooLarge = fmt.Errorf("the edited value is larger than %d KiB", MaxEditedBytes>>10)

// Edit encodes the edited form of the Text that Decode has returned for original. The result has the schema of the
// original, and the original's bytes for all that is unchanged. Indentation, a byte order mark, and the line ends of an
// editor are no changes. An error names the field that was refused.
func (d *Decoder) Edit(ctx context.Context, original, edited []byte) ([]byte, error) {
	decoded := d.Decode(ctx, original)
	if err := decoded.CheckEditable(); err != nil {
		return nil, err
	}
	if len(edited) > maxIndentedBytes {
		return nil, errEditedTooLarge
	}

	edited, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), edited)
	if err != nil || !isText(edited) {
		return nil, errors.New("the edited value is not text in UTF-8")
	}

	switch decoded.Format {
	case FormatText:
		return editText(original, edited)
	case FormatJSON:
		return editPlainJSON(original, edited)
	default:
		return d.editWithSchema(ctx, original, decoded, edited)
	}
}

// CheckEditable returns the reason why Edit refuses each edit of this value, or nil.
func (d Decoded) CheckEditable() error {
	switch {
	case d.Err != nil:
		return fmt.Errorf("the value cannot be edited, because it could not be decoded: %w", d.Err)
	case d.Format == FormatNull:
		return errors.New("the value cannot be edited, because it is null")
	case len(d.Text) > MaxShownBytes:
		return fmt.Errorf("the value cannot be edited, because it is longer than %d KiB, and is shown cut",
			MaxShownBytes>>10)
	case d.Format == FormatText && beginsLikeJSON(d.Text) && isTooDeep(d.Text):
		return fmt.Errorf("the value cannot be edited: %w", errTooDeep)
	}
	return nil
}

func editPlainJSON(original, editedText []byte) ([]byte, error) {
	body := trimBOM(original)
	shown, edited, err := parseBoth(body, editedText)
	if err != nil {
		return nil, err
	}

	mark := original[:len(original)-len(body)]
	return slices.Concat(mark, spliceJSON(shown, edited)), nil
}

func (d *Decoder) editWithSchema(ctx context.Context, original []byte, decoded Decoded, text []byte) ([]byte, error) {
	shown, edited, err := parseBoth(decoded.Text, text)
	if err != nil {
		return nil, err
	}
	if edited.equals(shown) {
		return bytes.Clone(original), nil
	}

	schema, err := d.findSchema(ctx, decoded.SchemaID)
	if err != nil {
		return nil, err
	}

	payload, err := schema.edit(original[headerSize:], shown, edited)
	if err != nil {
		return nil, withSubject(err)
	}
	if _, err := schema.render(payload); err != nil {
		return nil, fmt.Errorf("the edited value could not be read again: %w", err)
	}
	return slices.Concat(original[:headerSize], payload), nil
}

func parseBoth(shownText, editedText []byte) (shown, edited *node, err error) {
	shown, err = parseTree(shownText)
	if err != nil {
		return nil, nil, fmt.Errorf("the original value cannot be edited: %w", err)
	}

	size := len(editedText)
	for _, space := range jsonSpace {
		size -= bytes.Count(editedText, []byte{byte(space)})
	}
	if size > MaxEditedBytes {
		return nil, nil, errEditedTooLarge
	}

	edited, err = parseTree(editedText)
	if err != nil {
		return nil, nil, fmt.Errorf("the edited value: %w", err)
	}
	return shown, edited, refuseRoundedNumbers(shown, edited)
}

// refuseRoundedNumbers finds the work of a tool that reads each number as a double, as JavaScript and jq 1.6 do. A
// single change is never such a side effect, so it passes.
func refuseRoundedNumbers(shown, edited *node) error {
	var changes changeCounter
	changes.compare(shown, edited, nil)
	if changes.count < 2 || changes.roundedPath == nil {
		return nil
	}

	return fmt.Errorf("field %s has lost digits, as it does in a tool that rounds large numbers, such as jq "+
		"(use a text editor)", strings.Join(changes.roundedPath, "."))
}

type changeCounter struct {
	count       int
	roundedPath []string
}

func (c *changeCounter) compare(shown, edited *node, path []string) {
	if edited.equals(shown) {
		return
	}
	if shown == nil || shown.kind != edited.kind || len(edited.children) == 0 {
		c.count++
		if isRounded(shown, edited) {
			c.roundedPath = slices.Clone(path)
		}
		return
	}

	if len(edited.children) < len(shown.children) {
		c.count++
	}
	for name, member := range edited.members {
		c.compare(shown.member(name), member, append(path, name))
	}
	for i, origin := range pairItems(shown.items(), edited.items()) {
		c.compare(itemAt(shown.items(), origin), edited.children[i], append(path, strconv.Itoa(i)))
	}
}

func isRounded(shown, edited *node) bool {
	if shown == nil || shown.kind != jsontext.KindNumber || edited.kind != jsontext.KindNumber {
		return false
	}

	double, _ := strconv.ParseFloat(shown.text, 64)
	return canonicalNumber(edited.text) == canonicalNumber(strconv.FormatFloat(double, 'e', -1, 64))
}
