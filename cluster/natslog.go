package cluster

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

// routeReportEvery is after how many attempts, one a second, NATS reports again that it cannot
// reach a node. Such a report is logged as the error that it is by then.
const routeReportEvery = 30

// routine lists the beginnings of the warnings that NATS gives in every start. If a start does not
// get on, retry logs what the node waits for.
var routine = []string{
	"Plaintext passwords", // they are in memory only
	"Waiting for routing to be established",
	"JetStream has not established contact with a meta leader",
	"JetStream is still recovering meta layer",
	"Metalayer blocking snapshot took 0.",                    // less than a second
	"TLS certificate chain and hostname of solicited routes", // verifyNode checks the chain
}

// critical matches the errors after which JetStream, or one of its streams, stores nothing more.
// NATS tells an embedding program of them in no other way.
var critical = regexp.MustCompile(`(?i)critical write error|will be disabled|disabling JetStream`)

// natsLog passes on the warnings and errors of the embedded server, except those of a normal start.
type natsLog struct {
	logf    func(format string, args ...any)
	warnf   func(format string, args ...any)
	errorf  func(format string, args ...any)
	fail    func(reason string)    // is told of critical errors
	damaged func(line string)      // is told of damage that NATS does not repair
	hangUps chan<- hangUp          // gets the routes that were closed from the other end, if it has room
	awaited sync.Map               // the addresses that were logged as not listening yet
	fatal   atomic.Pointer[string] // the first fatal error
}

func (*natsLog) Debugf(string, ...any) {}
func (*natsLog) Tracef(string, ...any) {}

func (l *natsLog) Noticef(format string, args ...any) {
	if h, is := parseHangUp(fmt.Sprintf(format, args...)); is {
		select {
		case l.hangUps <- h:
		default:
		}
	}
}

func (l *natsLog) Warnf(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	l.noteDamage(line)
	if !slices.ContainsFunc(routine, func(begin string) bool { return strings.HasPrefix(line, begin) }) {
		l.warnf("nats: %s", line)
	}
}

func (l *natsLog) Errorf(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	l.noteDamage(line)
	if critical.MatchString(line) {
		l.errorf("nats: %s", line)
		l.fail(line)
		return
	}
	if strings.HasSuffix(line, "TLS route handshake error: EOF") {
		return // a starting node has looked whether this one listens
	}
	addr, expected := firstRefusal(format, args)
	if !expected {
		l.warnf("nats: "+format, args...)
	} else if _, told := l.awaited.LoadOrStore(addr, true); !told {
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

func (l *natsLog) noteDamage(line string) {
	if beyondRepair.MatchString(line) {
		l.damaged(line)
	}
}

// firstRefusal reports whether a line says that the first attempt to reach a node was refused, and
// returns the node's address. That is normal, because one node starts before the others.
func firstRefusal(format string, args []any) (addr string, is bool) {
	if !strings.HasPrefix(format, "Error trying to connect to route") || len(args) != 2 || args[0] != 1 {
		return "", false
	}
	err, _ := args[1].(error)
	dial, is := errors.AsType[*net.OpError](err)
	if !is || !errors.Is(err, syscall.ECONNREFUSED) {
		return "", false
	}
	return fmt.Sprint(dial.Addr), true
}
