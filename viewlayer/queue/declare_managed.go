package queue

import (
	"context"
	"fmt"

	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/viewlayer/internal/update"
	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Tools such as Terraform read a declaration back, and delete the queue if the arguments differ.
// A Kafka topic has no arguments, but accepts some, such as x-queue-type. So does a queue that was
// declared without any. The first declaration through the management API is therefore stored next
// to such a topic. Applications' declarations never change the response, even if they adopt it.
//
// The key needs no revision: it affects no message, and older releases ignore it.

const managedPrefix = "managed/"

// DeclareManaged is Declare for a caller that reads the declaration back with AsManaged.
func (v *View) DeclareManaged(ctx context.Context, d Declaration) error {
	return update.Run(ctx, v.store, update.CallerCaughtUp, func() error {
		if _, err := v.Declare(ctx, d); err != nil {
			return err
		}
		t, err := v.topics.FindQueue(d.Namespace, d.Name)
		switch {
		case isUnknown(err): // the queue expired or was deleted right after the declaration
			return nil
		case err != nil || t.IsReadOnly():
			return err
		}
		first, stored, err := v.managedArguments(t)
		switch {
		case err != nil:
			return err
		case stored && (!t.IsDeclared() || t.Arguments != nil): // other arguments could not be read back
			return d.repeats(t, first)
		case stored || t.Arguments != nil:
			return nil // as in RabbitMQ, the first declaration of a queue is reported
		}
		if name, value, found := ineffectiveArgument(d.Arguments); found {
			if t.IsDeclared() {
				return nil // RabbitMQ also accepts it, and reports the arguments that apply
			}
			return &InequivalentError{t.Namespace, t.Name, name, "none", value}
		}
		key := ofTopic(managedPrefix, t.ID)
		txn := logstore.Txn{
			If:         []logstore.Condition{t.Unchanged(), logstore.KeyAbsent(key)},
			Do:         []logstore.Op{logstore.Put(key, d.Arguments.Bytes())},
			FreesSpace: true, // a redeclaration must work on a full disk
		}
		if d.Arguments.IsEmpty() { // the response is the same without the key
			txn.Wait = logstore.Relaxed
		}
		_, err = v.store.Commit(ctx, txn)
		return err
	})
}

// repeats returns an *InequivalentError unless the declaration has exactly the given arguments.
func (d *Declaration) repeats(t *topic.Topic, first message.Table) error {
	for _, table := range []message.Table{d.Arguments, first} {
		for it := table.Fields(); it.Next(); {
			name := string(it.Field().Name)
			has, _ := first.Get(name)
			if wanted, _ := d.Arguments.Get(name); !has.Equal(wanted) {
				return &InequivalentError{t.Namespace, t.Name, name, valueText(has), valueText(wanted)}
			}
		}
	}
	return nil
}

// ineffectiveArgument finds an argument that a redeclaration accepts but does not apply.
func ineffectiveArgument(args message.Table) (name, value string, found bool) {
	for it := args.Fields(); it.Next() && !declaresStream(args); {
		name = string(it.Field().Name)
		if _, known := findArgument(name); known && !isCompared(name, args) {
			return name, valueText(it.Field().Value), true
		}
	}
	return "", "", false
}

// AsManaged gives a topic's description the type and arguments that DeclareManaged has accepted.
func (v *View) AsManaged(t *topic.Topic, d Description) (Description, error) {
	args, stored, err := v.managedArguments(t)
	if !stored || err != nil {
		return d, err
	}
	d.Arguments = args
	if kind, named := args.Get(argType); named && isClassic(kind) && t.Arguments == nil {
		d.Type = "classic"
	}
	return d, nil
}

func (v *View) managedArguments(t *topic.Topic) (args message.Table, stored bool, err error) {
	value, stored := v.store.Get(ofTopic(managedPrefix, t.ID))
	if stored {
		if args, _, err = message.ParseTable(value); err != nil {
			err = fmt.Errorf("reading the declaration of queue '%s': %w", t.Name, err)
		}
	}
	return args, stored, err
}
