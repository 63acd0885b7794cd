package outbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"

	"github.com/polylog-broker/polylog/outbox"
)

// memory opens a database for an example. Each connection to :memory: would be another database.
func memory() *sql.DB {
	db, err := sql.Open("sqlite3", ":memory:")
	if err != nil {
		log.Fatal(err)
	}
	db.SetMaxOpenConns(1)
	return db
}

// printer is a Sender that prints, and ends the example. A service uses outboxamqp or outboxkafka.
type printer struct{ done func() }

func (p printer) Send(_ context.Context, messages []outbox.Message) []error {
	for _, m := range messages {
		fmt.Printf("to %s: %s\n", m.Topic, m.Body)
	}
	p.done()
	return make([]error, len(messages))
}

func ExampleOutbox() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	db := outbox.SQL(memory(), outbox.SQLite)
	box, err := outbox.New(db, outbox.Options{})
	if err != nil {
		log.Fatal(err)
	}
	if err := box.CreateTables(ctx); err != nil {
		log.Fatal(err)
	}

	err = db.Transact(ctx, func(tx *sql.Tx) error {
		// The service's own writes go into tx too.
		return box.Publish(ctx, tx, outbox.Message{Topic: "orders", Key: "customer-7", Body: []byte("tea")})
	})
	if err != nil {
		log.Fatal(err)
	}

	// A service runs the relay in a goroutine, or in a process of its own.
	if err := box.Relay(ctx, printer{cancel}, outbox.RelayOptions[*sql.Tx]{}); err != nil {
		log.Fatal(err)
	}
	// Output: to orders: tea
}

func ExampleInbox_Once() {
	ctx := context.Background()
	db := outbox.SQL(memory(), outbox.SQLite)
	inbox, err := outbox.NewInbox(db, "billing", outbox.InboxOptions{})
	if err != nil {
		log.Fatal(err)
	}
	if err := inbox.CreateTables(ctx); err != nil {
		log.Fatal(err)
	}

	for _, id := range []string{"order-1", "order-1", "order-2"} {
		err := db.Transact(ctx, func(tx *sql.Tx) error {
			_, err := inbox.Once(ctx, tx, id, func() error {
				fmt.Println("billing", id) // the real work writes to tx
				return nil
			})
			return err
		})
		if err != nil {
			log.Fatal(err)
		}
		// Only now may the delivery be acknowledged.
	}
	// Output:
	// billing order-1
	// billing order-2
}
