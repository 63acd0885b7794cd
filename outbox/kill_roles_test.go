package outbox_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/polylog-broker/polylog/outbox"
)

// roleVar makes the test binary a process of the kill test. Its value is a role as JSON.
const roleVar = "OUTBOX_TEST_ROLE"

// role is a process of a small shop. The service books orders, each with the next number of its
// customer. The consumer bills each order and publishes a receipt, which it then files.
type role struct {
	Name, Database, DSN string
	Link                link
	Orders, Receipts    string // queues
	Control             bool   // work without outbox and inbox, and without receipts

	db  *outbox.DB[any]
	box *outbox.Outbox[any]
}

const customers = 16

// play runs a role until the process is killed.
func play(text string) (err error) {
	var r role
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return err
	}
	d := databases[slices.IndexFunc(databases, func(d database) bool { return d.name == r.Database })]
	if r.db, _, err = d.open(r.DSN); err != nil {
		return err
	}
	if r.box, err = outbox.New(r.db, outbox.Options{}); err != nil {
		return err
	}
	ctx, ended := context.Background(), make(chan error)
	switch r.Name {
	case "service":
		for range 3 {
			go func() { ended <- r.serve(ctx) }()
		}
	case "relay":
		sender, err := r.Link.sender()
		if err != nil {
			return err
		}
		return r.box.Relay(ctx, sender, relayOptions{Lease: 2 * time.Second, PollInterval: 50 * time.Millisecond})
	case "consumer":
		if r.Control {
			r.consumePlainly(ctx)
		}
		go func() { ended <- r.consume(ctx, "billed", r.Orders) }()
		go func() { ended <- r.consume(ctx, "filed", r.Receipts) }()
	}
	return <-ended
}

// serve books orders and rolls every fifth back. An order is "customer number id".
func (r *role) serve(ctx context.Context) error {
	sender, err := r.Link.sender()
	if err != nil {
		return err
	}
	rollBack := errors.New("rolled back")
	for n := 0; ; n++ {
		time.Sleep(15 * time.Millisecond)
		// A broker's restart can take a minute, and must not leave more than the test can work off.
		for n%20 == 19 {
			if b, err := r.box.Backlog(ctx); err == nil && b.Waiting < 300 {
				break
			}
			time.Sleep(200 * time.Millisecond)
		}
		m := outbox.Message{ID: outbox.NewID(), Topic: r.Orders, Key: fmt.Sprint(rand.IntN(customers))}
		err := r.db.Transact(ctx, func(tx any) error {
			if err := r.db.Exec(ctx, tx, "UPDATE customers SET orders = orders + 1 WHERE name = ?", m.Key); err != nil {
				return err
			}
			number, err := r.db.Strings(ctx, tx, "SELECT orders FROM customers WHERE name = ?", m.Key)
			if err != nil {
				return err
			}
			m.Body = fmt.Appendf(nil, "%s %06s %s", m.Key, number[0], m.ID)
			err = r.db.Exec(ctx, tx, "INSERT INTO booked (what) VALUES (?)", string(m.Body))
			if err == nil && !r.Control {
				err = r.box.Publish(ctx, tx, m)
			}
			if err == nil && rand.IntN(5) == 0 {
				return rollBack
			}
			return err
		})
		// The control does the best that can be done without an outbox: it sends until confirmed.
		for r.Control && err == nil && sender.Send(ctx, []outbox.Message{m})[0] != nil {
			time.Sleep(50 * time.Millisecond)
		}
	}
}

func (r *role) consume(ctx context.Context, table, queue string) error {
	inbox, err := outbox.NewInbox(r.db, table, outbox.InboxOptions{})
	if err != nil {
		return err
	}
	go func() {
		for seen := uint64(0); ; time.Sleep(20 * time.Millisecond) {
			for ; seen < inbox.Counters().Duplicates; seen++ {
				fmt.Fprint(os.Stderr, duplicateLine)
			}
		}
	}()
	return r.Link.consume(ctx, inbox, queue, func(tx any, order string) error {
		err := r.db.Exec(ctx, tx, "INSERT INTO "+table+" (what) VALUES (?)", order)
		if err != nil || queue == r.Receipts {
			return err
		}
		return r.box.Publish(ctx, tx, outbox.Message{Topic: r.Receipts, Key: strings.Fields(order)[0], Body: []byte(order)})
	})
}

const duplicateLine = "the inbox dropped a duplicate\n"

// consumePlainly is the control's consumer: it commits, and then acknowledges.
func (r *role) consumePlainly(ctx context.Context) {
	session := func() error {
		conn, err := amqp.Dial(r.Link.URL)
		if err != nil {
			return err
		}
		defer conn.Close()
		ch, err := conn.Channel()
		if err != nil {
			return err
		}
		deliveries, err := ch.Consume(r.Orders, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for d := range deliveries {
			err := r.db.Transact(ctx, func(tx any) error {
				return r.db.Exec(ctx, tx, "INSERT INTO billed (what) VALUES (?)", string(d.Body))
			})
			if err != nil {
				return err
			}
			d.Ack(false)
		}
		return amqp.ErrClosed
	}
	for ; ; time.Sleep(50 * time.Millisecond) {
		fmt.Println(session())
	}
}
