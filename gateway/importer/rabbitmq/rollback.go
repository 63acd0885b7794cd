package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/polylog-broker/polylog/gateway/importer"
)

// These steps roll back a migration that has run with -both.

// giveUp abandons a migration, and keeps the source.
func (r *RabbitMQ) giveUp(ctx context.Context) (importer.Summary, error) {
	if err := r.findNodeListener(ctx); err != nil {
		return nil, err
	}
	joined, err := r.dismantle(ctx)
	if err == nil && len(joined) == 0 {
		err = errors.New("no vhost was joined with -both, so there is no migration to roll back")
	}
	if err != nil || r.DryRun {
		return nil, err
	}
	r.joins = &joins{names: joined}
	for _, vhost := range joined {
		if err := r.bridge.Forget(ctx, vhost, false); err != nil {
			return nil, err
		}
		r.Sayf("the migration of %s is rolled back", vhostObject(vhost))
	}
	return r.crossings(), nil
}

// checkNotFinished fails if an earlier -finish has ended the migration of a vhost that is not
// joined. That also happens when -finish fails for another vhost.
func (r *RabbitMQ) checkNotFinished(ctx context.Context, vhost string) error {
	switch wasFinished, err := r.bridge.WasFinished(ctx, vhost); {
	case err != nil:
		return fmt.Errorf("cannot tell whether it has migrated: %w; fix that, or exclude it with -vhosts", err)
	case wasFinished:
		return errors.New("an earlier -finish has ended its migration, so its messages would stay here; " +
			"first resume it with -follow -both, or exclude it with -vhosts")
	}
	return nil
}

// checkStreams fails if a stream here may have messages that no import has copied. The importer
// copies streams only from the source.
func (r *RabbitMQ) checkStreams(ctx context.Context, vhost string) error {
	streams, err := r.bridge.NonEmptyStreams(ctx, vhost)
	if err != nil {
		return err
	}
	states, err := r.States(ctx, vhost)
	for _, s := range states {
		switch {
		case !s.Finished || slices.Equal(s.Heads, s.Ends):
			delete(streams, s.Name)
		case strings.HasPrefix(s.Source, streamSourcePrefix) && s.Records > 0 && r.Queues.Matches(s.Name):
			streams[s.Name] = true // the import may have adopted a topic that is not declared as a stream
		}
	}
	if err != nil || len(streams) == 0 {
		return err
	}
	return fmt.Errorf("these streams may have messages that the source lacks, and a rollback cannot return those: %s; "+
		"let their consumers read them here, and then name the streams in -except-queues", importer.SomeOf(slices.Sorted(maps.Keys(streams))))
}

func (r *RabbitMQ) warnOfRollback(ctx context.Context, vhost string) error {
	retaining, topics, err := r.bridge.RollbackEffects(ctx, vhost)
	if len(retaining) > 0 {
		r.WarnOnce("these queues retain their records, so Kafka consumers read the returned backlog twice if it is migrated again: %s", importer.SomeOf(retaining))
	}
	if len(topics) > 0 {
		r.WarnOnce("after the rollback, these topics get NOTHING that is published at the source: %s", importer.SomeOf(topics))
	}
	return err
}
