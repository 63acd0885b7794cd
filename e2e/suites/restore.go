package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

// counterLauncher starts a program that numbers the records of "orders" in "counts". The program
// keeps its count in the folder "state" of temp.
type counterLauncher func(ctx context.Context, address, temp string) (*harness.Peer, error)

func launchStreams(ctx context.Context, address, temp string) (*harness.Peer, error) {
	return launchStreamsWith(ctx, address, temp)
}

func launchStreamsWith(ctx context.Context, address, temp string, settings ...string) (*harness.Peer, error) {
	classpath, err := compileJava(ctx, "kafka", filepath.Join("streams", "Billing.java"), temp)
	if err != nil {
		return nil, err
	}
	return harness.LaunchJava("Streams", append([]string{"-cp", classpath, "Billing", address, filepath.Join(temp, "state")}, settings...)...)
}

func launchQuix(_ context.Context, address, temp string) (*harness.Peer, error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	return harness.LaunchProgram("Quix Streams", filepath.Join(root, "bin", "peers", "quix", "bin", "python"),
		filepath.Join(root, "e2e", "suites", "python", "quix_counts.py"), address, filepath.Join(temp, "state"))
}

// restoreScenario restarts a stream processor whose state has counted records that a restore has
// lost. Unless the program rebuilds that state by itself, it is deleted, as the manual says.
func restoreScenario(launch counterLauncher, rebuilds bool) scenario {
	return func(ctx context.Context, address string, s *steps) (err error) {
		if s.skipsPeer("Kafka has no restore") {
			return nil
		}
		temp, err := os.MkdirTemp("", "polylog-restore-")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
		count := func(step string, more, total int) error {
			counts, err := readNumbers(address, "counts")
			if err != nil {
				return err
			}
			defer counts.Close()
			_, err = kadm.NewClient(counts.Client).CreateTopics(ctx, 1, 1, nil, "orders", "counts") // they may exist
			if err := errors.Join(err, counts.produce(ctx, "orders", []byte("ann"), more)); err != nil {
				return err
			}
			if s.program, err = launch(ctx, address, temp); err != nil {
				return err
			}
			s.await(step, counts.reach(ctx, total))
			return s.program.Close()
		}
		b, backup := s.broker, filepath.Join(temp, "backup")
		if err := count("the orders before the backup are counted", 50, 50); err != nil {
			return err
		}
		if err := backUp(b, backup); err != nil {
			return err
		}
		if err := count("the orders after the backup are counted", 50, 100); err != nil {
			return err
		}
		if err = restore(b, backup); err == nil && !rebuilds {
			err = os.RemoveAll(filepath.Join(temp, "state"))
		}
		if err != nil {
			return err
		}
		if err := count("after the restore, the count continues from the backup", 1, 51); err != nil || !rebuilds {
			return err
		}
		if err := restoreOpenTransaction(ctx, address, temp, s, 51, 60); err != nil {
			return err
		}
		return count("the orders of a transaction that was open at the backup count once", 1, 61)
	}
}

// restoreOpenTransaction lets Streams count on to a total, and commit that only after the backup.
func restoreOpenTransaction(ctx context.Context, address, temp string, s *steps, from, total int) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumeTopics("billing-counts-changelog"))
	if err != nil {
		return err
	}
	defer c.Close()
	changes := &numbers{Client: c, number: func(r *kgo.Record) string { return fmt.Sprint(binary.BigEndian.Uint64(r.Value) - 1) }}
	if err := changes.produce(ctx, "orders", []byte("ann"), total-from); err != nil {
		return err
	}
	if s.program, err = launchStreamsWith(ctx, address, temp, "commit.interval.ms=600000", "producer.transaction.timeout.ms=600000"); err != nil {
		return err
	}
	s.await("more orders are counted", changes.reach(ctx, total))
	s.await("their transaction is open", func() error {
		open, err := kadm.NewClient(c).ListTransactions(ctx, nil, []string{"Ongoing"})
		if err == nil && len(open) == 0 {
			err = errors.New("no transaction is open")
		}
		return err
	})
	backup := filepath.Join(temp, "second-backup")
	return errors.Join(backUp(s.broker, backup), s.program.Close(), restore(s.broker, backup))
}

func backUp(b *harness.Broker, to string) error {
	return errors.Join(b.Stop(), os.CopyFS(to, os.DirFS(b.Dir)), b.Start())
}

func restore(b *harness.Broker, from string) error {
	return errors.Join(b.Kill(), os.RemoveAll(b.Dir), os.CopyFS(b.Dir, os.DirFS(from)),
		os.WriteFile(filepath.Join(b.Dir, "restored"), nil, 0o600), b.Start())
}
