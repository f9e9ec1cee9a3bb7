package v1alpha1

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/wiber/wiber/topics/wire"
)

// FieldError is the error of one field.
type FieldError struct {
	// Field is the path of the field, for example spec.nodes[1].port.
	Field string
	// Message describes the error and how to correct it.
	Message string
}

// Error returns "field: message".
func (e FieldError) Error() string { return e.Field + ": " + e.Message }

// FieldErrors are the errors of an object. Use Err to convert them to an error, because a nil
// FieldErrors in an error interface is not nil.
type FieldErrors []FieldError

// Error joins the errors with "; ".
func (errs FieldErrors) Error() string {
	parts := make([]string, len(errs))
	for i, e := range errs {
		parts[i] = e.Error()
	}
	return strings.Join(parts, "; ")
}

// Err returns errs as an error, or nil if there are none.
func (errs FieldErrors) Err() error {
	if len(errs) == 0 {
		return nil
	}
	return errs
}

func (errs *FieldErrors) add(field, format string, args ...any) {
	*errs = append(*errs, FieldError{Field: field, Message: fmt.Sprintf(format, args...)})
}

// checkName adds an error if the name is invalid for the kind.
func checkName(errs *FieldErrors, field, kind, name string) {
	if err := CheckName(kind, name); err != nil {
		errs.add(field, "%v", err)
	}
}

// inRange adds an error if the value is not between low and high.
func inRange[T ~int | ~int64](errs *FieldErrors, field string, value, low, high T) {
	if value < low || value > high {
		errs.add(field, "is %v; the range is %v to %v", value, low, high)
	}
}

// oneOf adds an error if the value is not one of values.
func oneOf[T ~string](errs *FieldErrors, field string, value T, values ...T) {
	if !slices.Contains(values, value) {
		words := make([]string, len(values))
		for i, v := range values {
			words[i] = string(v)
		}
		errs.add(field, "is %q; supported values: %s", value, strings.Join(words, ", "))
	}
}

// fixedOnceApplied is the format of the error message for a change of an immutable field. Its
// arguments are the old and the new value.
const fixedOnceApplied = "is immutable: cannot change from %v to %v"

// fixed adds an error if an immutable field has changed.
func fixed[T comparable](errs *FieldErrors, field string, value, old T) {
	if value != old {
		errs.add(field, fixedOnceApplied, old, value)
	}
}

const namePattern = "1 to 63 characters of a-z, 0-9 and -, not beginning or ending with -"

var (
	// dnsLabel matches valid names of clusters and nodes. These are restricted because they are
	// used in folder names and addresses.
	dnsLabel  = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	labelWord = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$`)
)

// CheckName returns an error if the name is invalid for the kind. Valid names can be used in
// the path of a URL.
func CheckName(kind, name string) error {
	switch {
	case kind == KindGroup:
		return checkGroupName(name)
	case kind == KindTopic && wire.CheckNewTopicName(name) != nil:
		return fmt.Errorf("%q is not a valid topic name: use 1 to %d characters of A-Z, a-z, 0-9, . _ and -, but not . or .. alone", name, wire.MaxTopicBytes)
	case kind == KindEvent && (name == "" || name == "." || name == ".." || strings.Contains(name, "/")):
		return fmt.Errorf("%q is not a valid event name, such as n1.2a", name)
	case kind != KindTopic && kind != KindEvent && !dnsLabel.MatchString(name):
		return fmt.Errorf("%q is not a valid %s name: use %s", name, strings.ToLower(kind), namePattern)
	}
	return nil
}

// validateMeta checks the labels and annotations.
func validateMeta(errs *FieldErrors, m *ObjectMeta) {
	validateLabels(errs, "metadata.labels", m.Labels)
	size := 0
	for _, key := range slices.Sorted(maps.Keys(m.Annotations)) {
		if !validLabelKey(key) {
			errs.add("metadata.annotations", "%q is not a valid annotation name, such as team or example.com/team", key)
		}
		size += len(key) + len(m.Annotations[key])
	}
	if size > maxAnnotationBytes {
		errs.add("metadata.annotations", "have %d bytes; the maximum is %d", size, maxAnnotationBytes)
	}
}

func validateLabels(errs *FieldErrors, field string, labels map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if !validLabelKey(key) {
			errs.add(field, "%q is not a valid label name, such as zone or example.com/zone", key)
		}
		if value := labels[key]; value != "" && !labelWord.MatchString(value) {
			errs.add(field+"."+key, "%q is not a valid label value: use 1 to 63 characters of A-Z, a-z, 0-9, . _ and -, beginning and ending with a letter or digit", value)
		}
	}
}

// validLabelKey reports whether s has the form "name" or "prefix/name", where the prefix is a DNS
// name, as in Kubernetes.
func validLabelKey(s string) bool {
	prefix, word, ok := strings.Cut(s, "/")
	if !ok {
		return labelWord.MatchString(s)
	}
	return validHostName(prefix) && labelWord.MatchString(word)
}

// validHostName reports whether s is a syntactically valid DNS name.
func validHostName(s string) bool {
	if s == "" || len(s) > maxHostLength {
		return false
	}
	for label := range strings.SplitSeq(s, ".") {
		if !dnsLabel.MatchString(strings.ToLower(label)) {
			return false
		}
	}
	return true
}
