package amqp

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/protocols/amqp/wire"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/publish"
	"github.com/polylog-broker/polylog/viewlayer/queue"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Every error that a view defines has its reply code here.
func TestEveryErrorOfTheViewsHasItsReplyCode(t *testing.T) {
	t.Parallel()
	codes := map[string]struct {
		err  error
		code wire.Code
	}{
		"topic.UnknownError":          {&topic.UnknownError{Namespace: "/", Name: "q"}, wire.NotFound},
		"topic.UnknownIDError":        {&topic.UnknownIDError{}, wire.InternalError}, // AMQP names no topic by its id
		"topic.ExistsError":           {&topic.ExistsError{Topic: &topic.Topic{}}, wire.InternalError},
		"topic.PartitionsError":       {&topic.PartitionsError{}, wire.InternalError},
		"topic.GrowthError":           {&topic.GrowthError{}, wire.InternalError}, // AMQP adds no partitions
		"topic.FixedPartitionsError":  {&topic.FixedPartitionsError{}, wire.InternalError},
		"topic.ImportError":           {&topic.ImportError{}, wire.PreconditionFailed},
		"topic.BypassedError":         {&topic.BypassedError{}, wire.InternalError}, // only Kafka and MQTT readers get it
		"topic.ConfigError":           {&topic.ConfigError{}, wire.PreconditionFailed},
		"topic.NameError":             {&topic.NameError{Name: "amq.q"}, wire.AccessRefused},
		"exchange.UnknownError":       {&exchange.UnknownError{}, wire.NotFound},
		"exchange.InternalTopicError": {&exchange.InternalTopicError{}, wire.AccessRefused},
		"publish.FullError":           {&publish.FullError{}, wire.PreconditionFailed},
		"publish.OverflowError":       {&publish.OverflowError{}, wire.PreconditionFailed},
		"exchange.ReservedError":      {&exchange.ReservedError{}, wire.AccessRefused},
		"exchange.InternalError":      {&exchange.InternalError{}, wire.AccessRefused},
		"exchange.InequivalentError":  {&exchange.InequivalentError{}, wire.PreconditionFailed},
		"exchange.ArgumentError":      {&exchange.ArgumentError{}, wire.PreconditionFailed},
		"exchange.InUseError":         {&exchange.InUseError{}, wire.PreconditionFailed},
		"exchange.TypeError":          {&exchange.TypeError{}, wire.PreconditionFailed},
		"queue.LockedError":           {&queue.LockedError{}, wire.ResourceLocked},
		"queue.InequivalentError":     {&queue.InequivalentError{}, wire.PreconditionFailed},
		"queue.ArgumentError":         {&queue.ArgumentError{}, wire.PreconditionFailed},
		"queue.InternalError":         {&queue.InternalError{}, wire.AccessRefused},
		"queue.InUseError":            {&queue.InUseError{}, wire.PreconditionFailed},
		"queue.NotEmptyError":         {&queue.NotEmptyError{}, wire.PreconditionFailed},
		"queue.ExclusiveError":        {&queue.ExclusiveError{}, wire.AccessRefused},
		"queue.GoneError":             {&queue.GoneError{}, wire.NotFound},
		"queue.LimitError":            {&queue.LimitError{}, wire.PreconditionFailed},
		"queue.NotAcquiredError":      {&queue.NotAcquiredError{}, wire.InternalError}, // only share groups get it
		"exchange.PairingError":       {&exchange.PairingError{}, wire.PreconditionFailed},
		"queue.MoveError":             {&queue.MoveError{}, wire.PreconditionFailed},
		"queue.StreamError":           {&queue.StreamError{}, wire.NotImplemented},
		"message.PropertiesError":     {&message.PropertiesError{}, wire.SyntaxErrorCode},
		"topic.ViolationError":        {&topic.ViolationError{Reason: "n is no number"}, wire.PreconditionFailed},
		"message.TableError":          {&message.TableError{}, wire.SyntaxErrorCode},
		"message.TooLargeError":       {&message.TooLargeError{}, wire.PreconditionFailed},
	}
	for name, c := range codes {
		for _, err := range []error{c.err, fmt.Errorf("while doing something: %w", c.err)} {
			if e := explain(err); e.code != c.code || e.text == "" {
				t.Errorf("%s becomes %v", name, e)
			}
		}
	}
	for _, view := range []string{"topic", "exchange", "queue", "message"} {
		files, err := filepath.Glob("../../viewlayer/" + view + "/*.go")
		if err != nil || len(files) == 0 {
			t.Fatalf("%d files, %v", len(files), err)
		}
		for _, file := range files {
			f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, d := range f.Decls {
				g, ok := d.(*ast.GenDecl)
				if !ok || g.Tok != token.TYPE {
					continue
				}
				for _, s := range g.Specs {
					spec := s.(*ast.TypeSpec)
					name, isAlias := spec.Name.Name, spec.Assign.IsValid()
					if !isAlias && ast.IsExported(name) && strings.HasSuffix(name, "Error") && codes[view+"."+name].err == nil {
						t.Errorf("%s.%s has no line here", view, name)
					}
				}
			}
		}
	}
	for err, code := range map[error]wire.Code{
		&logstore.DiskFullError{Err: errors.New("x")}: wire.ResourceError, logstore.ErrClosed: wire.InternalError, errors.New("anything"): wire.InternalError,
		&logstore.UnavailableError{Err: errors.New("x")}: wire.ConnectionForced, &logstore.UnknownOutcomeError{Err: errors.New("x")}: wire.ConnectionForced,
		&logstore.UnknownOutcomeError{Err: logstore.ErrClosed}: wire.InternalError,
		&wire.FrameError{}: wire.FrameErrorCode, &wire.SyntaxError{}: wire.SyntaxErrorCode, raise(wire.NotAllowed, "x"): wire.NotAllowed,
	} {
		if e := explain(err); e.code != code {
			t.Errorf("%v becomes %v", err, e)
		}
	}
}
