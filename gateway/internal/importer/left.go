package importer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The trouble of one queue, topic, group or definition does not end an import. The job leaves that
// object at the source, goes on with the others, and names it at its end. Only a side that is away
// ends the job (docs/design/imports.md#what-is-left).

// away is the error of a step that has run out of patience with a whole side.
type away struct{ error }

func (e away) Unwrap() error { return e.error }

// local is an error that may pass, and that concerns only the object of its step.
type local struct{ error }

func (e local) Unwrap() error { return e.error }

// leave notes that an object stays at the source. The first reason counts.
func (j *Job) leave(object string, why error) {
	if j.leaveQuietly(object, why) && j.Follow { // the list comes only after Ctrl-C
		j.warnOnce("not imported: %s: %v", object, why)
	}
}

func (j *Job) leaveQuietly(object string, why error) (isNew bool) {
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

// orLeave leaves an object if the error of its step is the object's own, and returns other errors.
func (j *Job) orLeave(ctx context.Context, object string, err error) error {
	if err == nil || ctx.Err() != nil || errors.As(err, new(away)) || !isLasting(err) && !errors.As(err, new(local)) {
		return err
	}
	j.leave(object, err)
	return nil
}

func (j *Job) isLeft(object string) bool {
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

const leftState = "LEFT, see below"

// namesShown bounds a warning's names, because a source can have thousands of objects.
const namesShown = 20

// warnOfOnlyHere names objects of one kind that the node has and the source lacks.
func (j *Job) warnOfOnlyHere(kind string, names []string) {
	if len(names) > 0 {
		j.warnOnce("these %s are here and not at the source, and STAY; if they were removed there, delete them here: %s", kind, someOf(names))
	}
}

// someOf lists the first distinct names, and counts the others.
func someOf(names []string) string {
	slices.Sort(names)
	names = slices.Compact(names)
	if more := len(names) - namesShown; more > 0 {
		names = append(names[:namesShown], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}
