package importer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/internal/errtype"
)

// A failure of one queue, topic, group or definition does not end an import. The job leaves that
// object at the source, continues with the others, and lists it at the end. Only an unreachable
// broker ends the job (docs/internals/imports.md#skipped-objects).

// Away is the error of a step that gave up because a whole broker is unreachable.
type Away struct{ Err error }

func (e Away) Error() string { return e.Err.Error() }
func (e Away) Unwrap() error { return e.Err }

// Local is a temporary error that concerns only the object of its step.
type Local struct{ Err error }

func (e Local) Error() string { return e.Err.Error() }
func (e Local) Unwrap() error { return e.Err }

// Leave records that an object is skipped and stays at the source. Only the first reason is kept.
func (j *Job) Leave(object string, why error) {
	if j.LeaveQuietly(object, why) && j.Follow { // with Follow, the final list appears only after Ctrl-C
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

// OrLeave skips an object if its step failed because of that object, and returns any other error.
func (j *Job) OrLeave(ctx context.Context, object string, err error) error {
	if err == nil || ctx.Err() != nil || errtype.Is[Away](err) || !IsPermanent(err) && !errtype.Is[Local](err) {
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

// Left returns a line with the reason for each object that was not completely imported.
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

// TryAgain removes the selected objects from the skipped ones, so that they are tried again.
func (j *Job) TryAgain(isChosen func(object string) bool) {
	j.leftMu.Lock()
	defer j.leftMu.Unlock()
	maps.DeleteFunc(j.left, func(object string, _ error) bool { return isChosen(object) })
}

// LeftState is a skipped object's state in a summary.
const LeftState = "LEFT, see below"

// namesShown limits the names in a warning, because a source can have thousands of objects.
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
