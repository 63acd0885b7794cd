package cluster

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/polylog-broker/polylog/cluster/internal/natsd"
)

// routeReportEvery is the number of failed connection attempts, one per second, between NATS's
// reports of an unreachable node. Unlike the first report, the repeats are logged as failures.
const routeReportEvery = 30

// natsLog passes on the warnings and errors of the embedded server, except those of a normal start.
type natsLog struct {
	logf    func(format string, args ...any)
	warnf   func(format string, args ...any)
	errorf  func(format string, args ...any)
	fail    func(reason string)    // called for critical errors
	damaged func(line string)      // called for corruption that NATS cannot repair
	hangUps chan<- natsd.HangUp    // receives remotely closed routes; never blocks
	awaited sync.Map               // the addresses that were logged as not listening yet
	fatal   atomic.Pointer[string] // the first fatal error

	mismatches *mismatches // may be nil
}

func (*natsLog) Debugf(string, ...any) {}
func (*natsLog) Tracef(string, ...any) {}

func (l *natsLog) Noticef(format string, args ...any) {
	if h, is := natsd.ParseHangUp(fmt.Sprintf(format, args...)); is {
		select {
		case l.hangUps <- h:
		default:
		}
	}
}

func (l *natsLog) Warnf(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if l.noteFailure(line) {
		return
	}
	if !slices.ContainsFunc(natsd.Routine, func(begin string) bool { return strings.HasPrefix(line, begin) }) {
		l.warnf("nats: %s", line)
	}
}

func (l *natsLog) Errorf(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	if l.noteFailure(line) || strings.HasSuffix(line, natsd.AbortedHandshake) {
		return
	}
	if l.mismatches != nil && natsd.Incompatible.MatchString(line) {
		if address, is := natsd.ParseRefusedSecret(line); is {
			l.mismatches.noteRefusal(address)
		}
		l.mismatches.suspect()
		if l.mismatches.text() != "" { // every retry fails, and those lines would bury the remedy
			return
		}
	}
	addr, expected := natsd.FirstRefusal(format, args)
	if !expected {
		l.warnf("nats: "+format, args...)
	} else if _, reported := l.awaited.LoadOrStore(addr, true); !reported {
		l.logf("waiting for the node at %s", addr)
	}
}

func (l *natsLog) Fatalf(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	l.noteDamage(line)
	l.fatal.CompareAndSwap(nil, &line)
	l.errorf("nats: fatal: %s", line)
	l.fail(line)
}

// noteFailure passes on damage and critical errors, and reports whether it has logged the line.
func (l *natsLog) noteFailure(line string) bool {
	l.noteDamage(line)
	if !natsd.Critical.MatchString(line) {
		return false
	}
	l.errorf("nats: %s", line)
	l.fail(line)
	return true
}

func (l *natsLog) noteDamage(line string) {
	if natsd.BeyondRepair.MatchString(line) {
		l.damaged(line)
	}
}
