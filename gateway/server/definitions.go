package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/management/definitions"
	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/internal/textfile"
)

const (
	// definitionsAuthor is the author that is logged for changes from the file in the setting
	// "definitions".
	definitionsAuthor = "the setting definitions"
	// definitionsRetry is the delay before a cluster node retries the import.
	definitionsRetry = time.Second
)

// readDefinedUsers notes whether the file in the setting "definitions" has users, but no guest. As
// in RabbitMQ, a new log then gets no guest. A file that cannot be read stops the start before a
// log is created, because the corrected file would find a log with guest.
func (g *Gateway) readDefinedUsers() error {
	file := g.opts.Config.Definitions
	if file == "" {
		return nil
	}
	text, err := textfile.Read(file, definitions.FileMax)
	var fields *api.Fields
	if err == nil {
		fields, err = api.ParseFields(text)
	}
	if err != nil {
		return fmt.Errorf("importing the definitions in %s: %w", file, err)
	}
	users, _ := fields.Values["users"].([]any)
	g.omitsGuest = len(users) > 0 && !slices.ContainsFunc(users, func(entry any) bool {
		user, _ := entry.(map[string]any)
		return user["name"] == config.GuestUser
	})
	return nil
}

// loadDefinitions imports the file in the setting "definitions" before clients are served. If a
// cluster node cannot finish now, it continues in the background, because the other members may be
// waiting for this node to become ready. The import also continues in the background at a full disk
// or a quota, because only the node's clients can free space.
func (g *Gateway) loadDefinitions(ctx, loops context.Context) error {
	file := g.opts.Config.Definitions
	if file == "" {
		return nil
	}
	text, err := textfile.Read(file, definitions.FileMax)
	if err == nil {
		err = definitions.Load(g.asTask(ctx, definitionsAuthor), g.stats.Broker, definitionsAuthor, text)
	}
	if g.node != nil && errors.Is(err, definitions.ErrUnfinished) || definitions.LacksSpace(err) {
		g.log.Warn("the broker cannot accept the definitions yet; they will be imported as soon as it can", zap.String("file", file), zap.Error(err))
		g.loops.Go(func() { g.retryDefinitions(loops, text) })
		return nil
	}
	if err != nil {
		return fmt.Errorf("importing the definitions in %s: %w", file, err)
	}
	return nil
}

func (g *Gateway) retryDefinitions(ctx context.Context, text []byte) {
	for pause := definitionsRetry; ; pause = min(pause+definitionsRetry, sweepMax) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		switch err := definitions.Load(g.asTask(ctx, definitionsAuthor), g.stats.Broker, definitionsAuthor, text); {
		case err == nil || ctx.Err() != nil:
			return
		case errors.Is(err, definitions.ErrUnfinished), definitions.LacksSpace(err):
			g.log.Warn("cannot import the definitions; will retry", zap.Error(err))
		default:
			g.log.Error("the definitions were not imported", zap.Error(err))
			return
		}
	}
}
