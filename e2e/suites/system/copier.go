package system

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Copier runs TransactionalMessageCopier, which aborts a third of its transactions.
var Copier = []Test{
	{Name: "plain", play: func(r *run) error { return r.playCopier(2) }},
	{Name: "group", play: func(r *run) error { return r.playCopier(6, groupMode...) }},
}

var groupMode = []string{"--group-mode", "--use-group-metadata"}

const copierGroup, copies = "copier", "copies"

func (r *run) startCopier(input string, index int, mode ...string) (*driver, error) {
	d, err := r.startDriver(toolJars, "tools.TransactionalMessageCopier", append([]string{
		"--broker-list", r.servers(), "--input-topic", input, "--input-partition", strconv.Itoa(index), "--output-topic", copies,
		"--consumer-group", copierGroup, "--transactional-id", fmt.Sprint("copier-", index), "--transaction-size", "25",
		"--transaction-timeout", "40000", "--enable-random-aborts",
	}, mode...)...)
	if err == nil {
		d.repeats = true // it copies only what the input had at its start
	}
	return d, err
}

func (r *run) playCopier(partitions int32, mode ...string) error {
	const input = "input"
	if err := r.createTopics(partitions, input, copies); err != nil {
		return err
	}
	var acknowledged []string
	feed := func() error {
		var records []*kgo.Record
		for i := range int32(4000) {
			value := strconv.Itoa(len(acknowledged))
			acknowledged = append(acknowledged, value)
			records = append(records, &kgo.Record{Topic: input, Partition: i % partitions, Value: []byte(value)})
		}
		return r.client.ProduceSync(r.ctx, records...).FirstErr()
	}
	if err := feed(); err != nil {
		return err
	}
	live, err := r.startReader(copies)
	if err != nil {
		return err
	}
	defer live.Close()
	first, err1 := r.startCopier(input, 0, mode...)
	second, err2 := r.startCopier(input, 1, mode...)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	err = r.disturb(func() error { return inOrder(feed, r.growing(copies)) }, first.crash, second.restart, second.crash)
	if err == nil && r.plant {
		err = r.plantRepeat(copies)
	}
	if err != nil {
		return err
	}
	return r.verifyCopy(input, acknowledged, live, first, second)
}

// verifyCopy waits until the copiers have committed the whole input, and checks their output
// twice: as it is now, and as the live reader saw it while transactions were open and nodes failed.
func (r *run) verifyCopy(input string, acknowledged []string, live *reader, copiers ...*driver) error {
	if err := r.await("the end of the copying", r.committedAll(copierGroup, input)); err != nil {
		return err
	}
	err := r.await("the end of all transactions", func() error {
		stable, err1 := total(r.admin.ListCommittedOffsets(r.ctx, copies))
		end, err2 := total(r.admin.ListEndOffsets(r.ctx, copies))
		if stable != end {
			return fmt.Errorf("%d of %d offsets are stable", stable, end)
		}
		return errors.Join(err1, err2)
	})
	for _, d := range copiers {
		err = errors.Join(err, d.kill())
	}
	if err != nil {
		return err
	}
	copied, err1 := r.readAll(copies)
	seen, err2 := r.catchUp(live)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	fmt.Printf("  %d records were copied\n", len(copied))
	return errors.Join(checkCopy("a later reader", acknowledged, copied), checkCopy("the live reader", acknowledged, seen))
}

// committedAll returns a condition that holds once a group has committed the end of a topic.
func (r *run) committedAll(group, topic string) func() error {
	return func() error {
		end, err := r.admin.ListEndOffsets(r.ctx, topic)
		if _, err := total(end, err); err != nil {
			return err
		}
		committed, err := r.admin.FetchOffsets(r.ctx, group)
		end.Each(func(o kadm.ListedOffset) {
			if c, _ := committed.Lookup(topic, o.Partition); c.At < o.Offset {
				err = errors.Join(err, fmt.Errorf("%s has committed %d of %d in partition %d", group, c.At, o.Offset, o.Partition))
			}
		})
		return err
	}
}
