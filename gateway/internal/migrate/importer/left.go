package importer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
)

// The trouble of one queue, topic, group or definition does not end an import. The job leaves that
// object at the source, goes on with the others, and names it at its end. Only a side that is away
// ends the job (docs/internals/imports.md#skipped-objects).

// Away is the error of a step that has run out of patience with a whole side.
type Away struct{ Err error }

func (e Away) Error() string { return e.Err.Error() }
func (e Away) Unwrap() error { return e.Err }

// Local is an error that may pass, and that concerns only the object of its step.
type Local struct{ Err error }

func (e Local) Error() string { return e.Err.Error() }
func (e Local) Unwrap() error { return e.Err }

// Leave notes that an object stays at the source. The first reason counts.
func (j *Job) Leave(object string, why error) {
	if j.LeaveQuietly(object, why) && j.Follow { // the list comes only after Ctrl-C
		j.WarnOnce("not imported: %s: %v", object, why)
	}
}

// LeaveQuietly is Leave without a warning.
func (j *Job) LeaveQuietly(object string, why error) (isNew bool) {
	j.leftMu.Lock()
	defer j.leftMu.Unlock()
	if _, known := j.left[object]; known {
		return false
	}
	if j.left == nil {
		j.left = map[string]error{}
	}
	j.left[object] = why
	return true
}

// OrLeave leaves an object if the error of its step is the object's own, and returns other errors.
func (j *Job) OrLeave(ctx context.Context, object string, err error) error {
	if err == nil || ctx.Err() != nil || errtype.Is[Away](err) || !IsLasting(err) && !errtype.Is[Local](err) {
		return err
	}
	j.Leave(object, err)
	return nil
}

// IsLeft reports whether an object stays at the source.
func (j *Job) IsLeft(object string) bool {
	j.leftMu.Lock()
	defer j.leftMu.Unlock()
	return j.left[object] != nil
}

// Left returns a line with the reason for each object that was not imported whole.
func (j *Job) Left() (lines []string) {
	j.leftMu.Lock()
	defer j.leftMu.Unlock()
	for _, object := range slices.Sorted(maps.Keys(j.left)) {
		lines = append(lines, fmt.Sprintf("%s: %v", object, j.left[object]))
	}
	return lines
}

// LeftObjects returns the objects that stay at the source, each with the reason.
func (j *Job) LeftObjects() map[string]error {
	j.leftMu.Lock()
	defer j.leftMu.Unlock()
	return maps.Clone(j.left)
}

// TryAgain forgets that the chosen objects were left.
func (j *Job) TryAgain(isChosen func(object string) bool) {
	j.leftMu.Lock()
	defer j.leftMu.Unlock()
	maps.DeleteFunc(j.left, func(object string, _ error) bool { return isChosen(object) })
}

// LeftState stands in a summary for an object that was left.
const LeftState = "LEFT, see below"

// namesShown bounds a warning's names, because a source can have thousands of objects.
const namesShown = 20

// WarnOfOnlyHere names objects of one kind that the node has and the source lacks.
func (j *Job) WarnOfOnlyHere(kind string, names []string) {
	if len(names) > 0 {
		j.WarnOnce("these %s are here and not at the source, and STAY; if they were removed there, delete them here: %s", kind, SomeOf(names))
	}
}

// SomeOf lists the first distinct names, and counts the others.
func SomeOf(names []string) string {
	slices.Sort(names)
	names = slices.Compact(names)
	if more := len(names) - namesShown; more > 0 {
		names = append(names[:namesShown], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}
