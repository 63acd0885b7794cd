package server

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestAFailureDoesNotSlowATask(t *testing.T) {
	t.Parallel()
	for pause, want := range map[time.Duration]int{time.Second: 10, 0: 2, time.Hour: 2} {
		synctest.Test(t, func(t *testing.T) {
			core, lines := observer.New(zap.WarnLevel)
			g, rounds := &Gateway{log: zap.New(core)}, 0
			ctx, cancel := context.WithTimeout(t.Context(), 2*sweepRetry-sweepMin) // no round is due then
			defer cancel()
			g.loop(ctx, "work", func(context.Context) (time.Duration, error) {
				rounds++
				return pause, errors.New("one topic fails")
			})
			if g.loops.Wait(); rounds != want || lines.Len() != 2 {
				t.Errorf("a pause of %v gives %d rounds and %d warnings, want %d and 2", pause, rounds, lines.Len(), want)
			}
		})
	}
}
