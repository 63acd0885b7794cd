package server

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/logging"
	"github.com/polylog-broker/polylog/logstore/record"
	"github.com/polylog-broker/polylog/logstore/vfs"
)

func TestLinesKeepTheirLevelAndNoLevelCrowdsOutAnother(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zapcore.WarnLevel)
	logger := partLogger(zap.New(core), "amqp")
	p := logging.To(logger)
	p.Infof("a client came")
	for i := range 10 * linesMax {
		p.Warnf("login %d refused", i)
	}
	p.Errorf("damage")
	logger.With("a", 1).Error("with fields", "b", 2)
	errors := logs.FilterLevelExact(zapcore.ErrorLevel).All()
	if len(errors) != 2 || errors[0].Message != "damage" || fmt.Sprint(errors[1].ContextMap()) != "map[a:1 b:2]" {
		t.Errorf("the errors are %v", errors)
	}
	if first := logs.All()[0]; first.Message != "login 0 refused" || first.Level != zapcore.WarnLevel || first.LoggerName != "amqp" {
		t.Errorf("the first line is %v", first)
	}
}

func TestFullDiskIsLoggedAsAnError(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	disk := vfs.NewFault(vfs.OS, func(op vfs.Op) error {
		if full.Load() && op.Kind == vfs.OpCreate {
			return syscall.ENOSPC
		}
		return nil
	})
	b := launch(t, Options{Config: configure(t, settings{"storage.segment_bytes": "64KiB", "sync.policy": "os"}), fs: disk})
	made, err := b.views.topics.Create(t.Context(), aTopic("orders"))
	if err != nil {
		t.Fatal(err)
	}
	full.Store(true)
	defer full.Store(false)
	for err == nil {
		records := record.NewBuilder()
		records.Append(0, nil, make([]byte, 16<<10), nil)
		batch, _ := records.Build()
		_, err = b.store.Commit(t.Context(), logstore.Txn{Do: []logstore.Op{logstore.AppendBatch(made.Shards[0], batch)}})
	}
	if b.logs.FilterLevelExact(zapcore.ErrorLevel).FilterMessageSnippet("the disk is full").Len() == 0 {
		t.Errorf("after %q the log has %v", err, b.logs.All())
	}
}
