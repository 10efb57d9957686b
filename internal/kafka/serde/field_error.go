package serde

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// fieldError says what is wrong with a field of an edited value.
type fieldError struct {
	path    string // as a filter writes it, such as items.0.price
	problem error  // a sentence without its subject
}

// Error names the field and its problem.
func (e *fieldError) Error() string { return "field " + e.path + " " + e.problem.Error() }

// inField puts a name before the path of an error. It returns nil for nil.
func inField(name string, err error) error {
	if err == nil {
		return nil
	}
	if inner, ok := errors.AsType[*fieldError](err); ok {
		return &fieldError{path: name + "." + inner.path, problem: inner.problem}
	}
	return &fieldError{path: name, problem: err}
}

// withSubject completes the sentence of a problem that is in no field.
func withSubject(err error) error {
	if _, ok := errors.AsType[*fieldError](err); ok {
		return err
	}
	return fmt.Errorf("the value %w", err)
}

func refuseUnknownNames(object *node, known []string) error {
	for _, member := range object.children {
		if !slices.Contains(known, member.name) {
			return unknownFieldError(member.name, known)
		}
	}
	return nil
}

func unknownFieldError(name string, known []string) error {
	if len(known) == 0 {
		return inField(name, errors.New("is not in the schema"))
	}
	return inField(name, fmt.Errorf("is not in the schema, which has %s", listNames(known)))
}

func listNames(names []string) string {
	const maxListed = 20
	if len(names) <= maxListed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
}
