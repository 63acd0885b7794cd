package system

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Compaction runs LogCompactionTester, which compares the last value of each key that it wrote with
// what it reads back.
var Compaction = []Test{{Name: "updates and deletes", play: (*run).playCompaction}}

func (r *run) playCompaction() error {
	tester, err := r.startDriver(toolJars, "tools.LogCompactionTester",
		"--bootstrap-server", r.servers(), "--messages", "1000000", "--duplicates", "10", "--percent-deletes", "10", "--sleep", "75")
	if err != nil {
		return err
	}
	var topic string
	err = r.await("the tester's topic", func() error {
		topics, err := r.admin.ListTopics(r.ctx)
		if len(topics) == 0 {
			return errors.Join(err, errors.New("there is none"))
		}
		topic = topics.Names()[0]
		// Only closed segments are compacted.
		altered, err := r.admin.AlterTopicConfigs(r.ctx, []kadm.AlterConfig{{Name: "segment.bytes", Value: kadm.StringPtr("1048576")}}, topic)
		if err != nil {
			return err
		}
		return altered[0].Err
	})
	if err != nil {
		return err
	}
	if err := r.disturb(func() error { return nil }); err != nil {
		return err
	}
	if err := r.await("the end of the input", tester.printed("Sleeping for")); err != nil {
		return err
	}
	if r.plant {
		if err := r.plantTombstone(topic); err != nil {
			return err
		}
	}
	err = r.await("the verification", tester.printed("Data verification is completed"))
	if problem := tester.line("Data validation failed"); problem != "" {
		return wrong("%s", problem)
	} else if err != nil {
		return err
	}
	summary := tester.line("rows of data produced")
	fmt.Println(" ", summary)
	if strings.Contains(summary, "(0.0% reduction)") {
		return errors.New("nothing was compacted")
	}
	return nil
}

// plantTombstone loses the last update that a topic has got.
func (r *run) plantTombstone(topic string) error {
	records, err := r.readAll(topic)
	if err != nil {
		return err
	}
	var last *kgo.Record
	for _, record := range records {
		if record.Value != nil {
			last = record
		}
	}
	if last == nil {
		return errors.New("the topic has no update")
	}
	return r.client.ProduceSync(r.ctx, &kgo.Record{Topic: topic, Partition: last.Partition, Key: last.Key}).FirstErr()
}
