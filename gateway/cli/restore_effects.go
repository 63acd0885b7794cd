package cli

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/polylog-broker/polylog/gateway/config"
	"github.com/polylog-broker/polylog/gateway/links"
	"github.com/polylog-broker/polylog/gateway/tiering"
	"github.com/polylog-broker/polylog/logstore"
	"github.com/polylog-broker/polylog/logstore/restored"
	"github.com/polylog-broker/polylog/logstore/vfs/dryfs"
	"github.com/polylog-broker/polylog/viewlayer/epoch"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// restoreEffects holds the logic that all commands for restoring a data directory share.
type restoreEffects struct {
	resubscribe bool
	config      *config.Config // nil if the command reads no settings
	// followsCluster is set for a cluster's standby, whose operator may expect a lossless switchover.
	followsCluster bool
}

func (r *restoreEffects) addTo(fs *flag.FlagSet) {
	fs.BoolVar(&r.resubscribe, "mqtt-resubscribe", true, "report no session in each MQTT client's first CONNACK, so that it subscribes again")
}

// mark makes the broker's next start record the restore. A standby passes the zero time, because
// its data keeps changing.
func (r *restoreEffects) mark(dir string, taken time.Time) error {
	err := restored.Mark(dir)
	if err == nil && !taken.IsZero() {
		err = restored.Date(dir, taken)
	}
	if err == nil && !r.resubscribe {
		err = restored.MarkSessionsPresent(dir)
	}
	return err
}

// print tells the operator what to expect when a broker starts on dir, whose data is from an
// earlier time.
func (r *restoreEffects) print(ctx context.Context, w io.Writer, dir string, taken time.Time) {
	fmt.Fprintf(w, "The data is %s old. Users that were deleted since then are back, as are old passwords and permissions.\n"+
		"Acknowledged messages can be delivered again, also with MQTT's QoS 2.\n"+
		"Delete the local state of stream processors that have run since then, such as Quix Streams and Faust.\n", dataAge(time.Since(taken)))
	c, whose := r.config, "these"
	if c == nil {
		c, whose = config.Default(), "the default"
	}
	printOffsetGap(w, c, whose, time.Since(taken))
	const listed = 10
	var expired []string
	s, err := logstore.Open(logstore.Options{Dir: dir, FS: dryfs.New(), Offline: true, CleanRate: 1})
	if err == nil {
		if r.followsCluster && !tiering.IsRetired(s) {
			fmt.Fprintln(w, "WARNING: the cluster was not retired before this snapshot, so anything that it confirmed later is missing. "+
				"For a planned switchover, run 'polylog tier retire' on it, and repeat this command.")
		}
		if links.NamesRemote(s) {
			fmt.Fprintln(w, "Links to remote brokers wait. If this broker replaces the original, run 'polylog tier adopt' once it is started.")
		}
		expired, err = expiredTopics(ctx, s, c)
		err = errors.Join(err, s.Close())
	}
	if len(expired) > 0 {
		fmt.Fprintf(w, "WARNING: with %s settings, retention will delete records soon after the start:\n", whose)
	}
	for _, line := range expired[:min(listed, len(expired))] {
		fmt.Fprintln(w, " ", line)
	}
	if len(expired) > listed {
		fmt.Fprintf(w, "  and those of %d more topics\n", len(expired)-listed)
	}
	if err != nil {
		fmt.Fprintf(w, "WARNING: not all topics could be checked for records that retention will delete: %v\n", err)
	}
	if len(expired) > 0 || err != nil {
		fmt.Fprintln(w, "To keep them, start all nodes with --set retention.interval=24h. "+
			"Within that day, raise retention.time or the topics' retention.ms.")
	}
}

// printOffsetGap prints the highest write rate at which the offsets of lost records are not reused.
func printOffsetGap(w io.Writer, c *config.Config, whose string, age time.Duration) {
	gap := restored.Gap(c.Restore.OffsetGap, age)
	if gap == 0 || c.Restore.ReconnectWindow == 0 {
		fmt.Fprintf(w, "With %s settings, restore.offset_gap is off, so the offsets of lost records are reused.\n", whose)
		return
	}
	again := "Double it if clients have used an earlier restore of this data."
	if c.Restore.OffsetGap == restored.AutoGap {
		growth := restored.Gap(restored.AutoGap, max(age, 0)+time.Second) - gap
		again = fmt.Sprintf("The gap is about %d. Double it if an earlier restore of this data received over %d records per second.", gap, growth)
	}
	fmt.Fprintf(w, "With %s settings, restore.offset_gap covers %.0f lost records per second and partition. %s\n",
		whose, float64(gap)/max(age.Seconds(), 1), again)
}

func dataAge(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= 2*day {
		return fmt.Sprintf("%d days", d/day)
	}
	return max(d, 0).Round(time.Second).String()
}

// expiredTopics describes the topics whose records are past their retention.
func expiredTopics(ctx context.Context, s *logstore.Store, c *config.Config) (lines []string, err error) {
	topics := topic.Open(topic.Options{Store: s, Now: time.Now})
	defaults := topic.Defaults{Retention: cmp.Or(c.Retain.Time, -1), RetentionBytes: cmp.Or(c.Retain.Bytes, -1)}
	all, err := topics.All()
	for _, t := range all {
		if t.IsQueue() || t.Internal {
			continue
		}
		var expired, total int64
		for partition, sh := range t.Shards {
			first, next, boundsErr := s.Bounds(sh)
			kept, retentionErr := topics.FirstRetained(ctx, t, partition, next, defaults)
			expired += max(kept-first, 0) - epoch.Skipped(s, sh, first, kept)
			total, err = total+next-first-epoch.Skipped(s, sh, first, next), cmp.Or(err, boundsErr, retentionErr)
		}
		if expired > 0 {
			lines = append(lines, fmt.Sprintf("%d of %d offsets of topic %q in vhost %q", expired, total, t.Name, t.Namespace))
		}
	}
	return lines, err
}
