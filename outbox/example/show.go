package main

import (
	"context"
	"fmt"
	"time"

	"github.com/polylog-broker/polylog/outbox"
)

// show places four orders, has one message delivered twice, and prints the tables.
func (s *shop) show(ctx context.Context) error {
	for _, o := range []struct{ customer, item, topic string }{
		{"ada", "tea", queue},
		{"ada", "unicorn", queue},
		{"bob", "soap", "outbox-example-missing"},
		{"ada", "cake", queue},
	} {
		outcome := "committed"
		if err := s.order(ctx, o.customer, o.item, o.topic); err != nil {
			outcome = "rolled back: " + err.Error()
		}
		fmt.Printf("%s orders %s, with a message to %s: %s\n", o.customer, o.item, o.topic, outcome)
	}
	var sent []outbox.Entry
	err := await(ctx, func() bool {
		sent, _ = s.box.List(ctx, outbox.Sent, 2)
		return len(sent) == 2 && s.box.Counters().GivenUp == 1
	})
	if err != nil {
		return err
	}

	fmt.Printf("the message for %s is sent again, as after a crash\n", sent[0].Body)
	if err := s.box.SendAgain(ctx, sent[0].Seq); err != nil {
		return err
	}
	if err := await(ctx, func() bool { return s.inbox.Counters().Duplicates > 0 }); err != nil {
		return err
	}
	fmt.Println("the inbox has dropped the duplicate")

	var orders, bills, alarms string
	err = s.sqlite.QueryRowContext(ctx, `SELECT (SELECT group_concat(item, ', ') FROM orders),
		(SELECT group_concat(item, ', ') FROM bills), (SELECT why FROM alarms)`).Scan(&orders, &bills, &alarms)
	if err == nil {
		fmt.Printf("orders: %s\nbills:  %s\nalarms: %s\n", orders, bills, alarms)
	}
	return err
}

func await(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil
}
