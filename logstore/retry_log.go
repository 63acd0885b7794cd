package logstore

import "errors"

// retryLog reports the failures of a background task that keeps trying: the first one, each change
// of the cause, and the first success afterwards.
type retryLog struct {
	s         *Store
	task      string
	meanwhile string // what the failure means to an operator
	cause     string // root cause of the last failure; "" after a success
}

// note logs the result of an attempt if it differs from the previous one.
func (l *retryLog) note(err error) {
	cause := rootCause(err)
	if cause == l.cause || l.s.Failure() != nil || errors.Is(err, ErrClosed) {
		return
	}
	l.cause = cause
	if err == nil {
		l.s.opts.log.Infof("%s works again", l.task)
		return
	}
	l.s.opts.log.Warnf("%s: %v; %s", l.task, err, l.meanwhile)
}

// rootCause returns the text of the innermost error. The outer ones name files, which differ from
// one attempt to the next.
func rootCause(err error) (text string) {
	for ; err != nil; err = errors.Unwrap(err) {
		text = err.Error()
	}
	return text
}
