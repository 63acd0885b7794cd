package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

const (
	debeziumTopic = "shop.public.orders"
	debeziumStep  = 500 // rows in the snapshot, before the kill and after it
	debeziumRows  = 3 * debeziumStep
)

// change is what Debezium writes about a row.
type change struct {
	Op            string
	Before, After struct{ ID int }
}

// readChange returns no operation for a value that is no change.
func readChange(value []byte) (c change) {
	if json.Unmarshal(value, &c) != nil {
		return change{}
	}
	return c
}

// debeziumScenario lets Debezium capture a table of PostgreSQL into a queue, exactly once, and
// kills its worker in the middle.
func debeziumScenario(ctx context.Context, address string, s *steps) (err error) {
	if s.skipsPeer("Kafka speaks no AMQP") {
		return nil
	}
	db, err := launchPostgres(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.close()) }()
	insert := func(step int) error {
		return db.execute(ctx, fmt.Sprintf("INSERT INTO orders SELECT generate_series(%d, %d)", step*debeziumStep, (step+1)*debeziumStep-1))
	}
	if err := errors.Join(db.execute(ctx, "CREATE TABLE orders (id int PRIMARY KEY)"), insert(0)); err != nil {
		return err
	}
	ch, end, err := openChannel(s.broker)
	if err != nil {
		return err
	}
	defer end()
	if _, err := ch.QueueDeclare(debeziumTopic, true, false, false, false, amqp.Table{"x-ack-policy": "retain"}); err != nil {
		return err
	}
	rows, err := readNumbers(address, debeziumTopic)
	if err != nil {
		return err
	}
	defer rows.Close()
	rows.number = func(r *kgo.Record) string { return strconv.Itoa(readChange(r.Value).After.ID) }
	rest, err := harness.FreeAddress()
	if err != nil {
		return err
	}
	if s.program, err = launchDebezium(address, rest, filepath.Join(db.dir, "plugins")); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.program.Close()) }()

	s.await("the worker accepts the connector", func() error {
		return putJSON(ctx, "http://"+rest+"/connectors/shop/config", map[string]string{
			"connector.class": "io.debezium.connector.postgresql.PostgresConnector", "plugin.name": "pgoutput",
			"database.hostname": "127.0.0.1", "database.port": db.port, "database.user": "postgres", "database.dbname": "postgres",
			"topic.prefix": "shop", "exactly.once.support": "required",
		})
	})
	s.await("the snapshot arrives", rows.reach(ctx, debeziumStep))
	err = insert(1)
	s.await("new rows arrive", rows.reach(ctx, debeziumStep+1))
	err = errors.Join(err, s.program.Crash(), insert(2))
	s.await("after a kill of the worker, every row arrives once", rows.reach(ctx, debeziumRows))
	err = errors.Join(err, db.execute(ctx, "DELETE FROM orders WHERE id = 7"))
	s.await("an AMQP consumer gets every row once, then a deletion and its tombstone", getAll(ch, debeziumTopic, debeziumRows+2, checkChange))
	return err
}

func checkChange(i int, d amqp.Delivery) bool {
	switch c := readChange(d.Body); {
	case i < debeziumStep:
		return c.Op == "r" && c.After.ID == i
	case i < debeziumRows:
		return c.Op == "c" && c.After.ID == i
	case i == debeziumRows:
		return c.Op == "d" && c.Before.ID == 7
	default:
		return len(d.Body) == 0
	}
}

// launchDebezium starts a Connect worker with the connector that scripts/peers.sh has installed. A
// worker takes each entry of the new folder plugins for a plugin.
func launchDebezium(address, rest, plugins string) (*harness.Peer, error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	if err := errors.Join(os.Mkdir(plugins, 0o700), os.Symlink(filepath.Join(root, "bin", "peers", "debezium"), filepath.Join(plugins, "debezium"))); err != nil {
		return nil, err
	}
	const converter = ".converter=org.apache.kafka.connect.json.JsonConverter"
	return launchWorker(address, rest, "plugin.path="+plugins, "key"+converter, "value"+converter,
		"key.converter.schemas.enable=false", "value.converter.schemas.enable=false")
}
