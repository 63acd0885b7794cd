// Package importstate stores the state of a side-by-side migration in the log: its latest report,
// and the topology that both brokers have agreed on. All nodes therefore show the same status, and
// the import command needs no local files.
//
// Keys:
//
//	moves/report/<vhost>\x00<kind>[/<job>]   Unix ms as 8 bytes, and the report as deflated JSON
//	moves/agreed/<vhost>\x00                 the ID of the source broker
//	moves/agreed/<vhost>\x00<item>           one byte
package importstate

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/migration/importapi"
	"github.com/polylog-broker/polylog/logstore"
)

const (
	reportPrefix, agreedPrefix = "moves/report/", "moves/agreed/"
	timeBytes                  = 8
	sourceMax                  = 1024
)

// ErrRefused is the cause of errors that are due to the request itself.
var ErrRefused = errors.New("the node cannot keep that")

func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

func inVhost(prefix, vhost string) string { return prefix + vhost + "\x00" }

func reportKey(vhost string, r importapi.Report) string {
	key := inVhost(reportPrefix, vhost) + r.Kind
	if r.Job != 0 {
		key += fmt.Sprintf("/%08x", r.Job)
	}
	return key
}

// SaveReport replaces the last report of the same job, or ends that job's migration.
func SaveReport(ctx context.Context, s *logstore.Store, vhost string, r importapi.Report, now time.Time) error {
	if r.Kind != importapi.KindRabbitMQ && r.Kind != importapi.KindKafka {
		return refuse("a report is of the kind %s or %s", importapi.KindRabbitMQ, importapi.KindKafka)
	}
	key := reportKey(vhost, r)
	if r.Ended && r.Kind == importapi.KindRabbitMQ {
		agreed := inVhost(agreedPrefix, vhost)
		isKept := func(key string) bool { return r.Finished && strings.HasPrefix(key, agreed+importapi.KeptItem) }
		return removeUnless(ctx, s, nil, isKept, agreed, key)
	}
	var ops []logstore.Op
	if _, isKnown := s.Get(key); !isKnown {
		ops = removePredecessors(s, vhost, r)
	}
	if r.Ended {
		_, err := s.Commit(ctx, logstore.Txn{Do: append(ops, logstore.Remove(key))})
		return err
	}
	r.Cut()
	value := bytes.NewBuffer(binary.BigEndian.AppendUint64(nil, uint64(now.UnixMilli())))
	w, _ := flate.NewWriter(value, flate.BestSpeed) // the level is valid
	if err := errors.Join(json.NewEncoder(w).Encode(r), w.Close()); err != nil {
		return err
	}
	_, err := s.Commit(ctx, logstore.Txn{Do: append(ops, logstore.Put(key, value.Bytes())), Wait: logstore.Relaxed})
	return err
}

// removePredecessors returns operations that remove the reports that have r's source and a subset
// of r's topics. Otherwise an importer that is restarted with more topics would count as stopped.
func removePredecessors(s *logstore.Store, vhost string, r importapi.Report) (ops []logstore.Op) {
	isTopic := func(row importapi.Row) bool { return row.Kind == "topic" }
	topics := map[string]bool{}
	for _, row := range r.Rows {
		if isTopic(row) {
			topics[row.Name] = true
		}
	}
	isOther := func(row importapi.Row) bool { return isTopic(row) && !topics[row.Name] }
	for _, stamp := range Stamps(s, time.Time{}) {
		if stamp.Vhost != vhost || stamp.Kind != r.Kind || stamp.key == reportKey(vhost, r) {
			continue
		}
		old, err := stamp.Report(false)
		if err != nil || old.HasSourceOf(&r) && !slices.ContainsFunc(old.Rows, isOther) {
			ops = append(ops, logstore.Remove(stamp.key))
		}
	}
	return ops
}

// HasWayBack reports whether a vhost's topics from this source may be copied back to Kafka. Only an
// import with -back reports, and its report stays while it is stopped.
func HasWayBack(s *logstore.Store, vhost, source string) (found bool) {
	if strings.HasPrefix(source, importapi.KafkaSource) {
		s.Scan(inVhost(reportPrefix, vhost)+importapi.KindKafka, func(string, []byte) bool {
			found = true
			return false
		})
	}
	return found
}

// SelectedTopics returns a test for the Kafka names that a vhost's imports with -back select. Such
// an import copies a topic back only if it was created in Kafka.
func SelectedTopics(s *logstore.Store, vhost string) func(name string) bool {
	var patterns []*importapi.Pattern
	for _, stamp := range Stamps(s, time.Time{}) {
		if stamp.Vhost != vhost || stamp.Kind != importapi.KindKafka {
			continue
		}
		if r, err := stamp.Report(false); err == nil && r.Topics != nil {
			patterns = append(patterns, r.Topics)
		}
	}
	return func(name string) bool {
		return slices.ContainsFunc(patterns, func(p *importapi.Pattern) bool { return p.Matches(name) })
	}
}

// Stamp says when a migration was last reported.
type Stamp struct {
	Vhost, Kind string
	Age         time.Duration
	key         string
	deflated    []byte
}

// IsLate reports whether the report is so old that no importer seems to be running.
func (s Stamp) IsLate() bool { return s.Age > importapi.ReportLate }

// Stamps lists the migrations of all vhosts, without reading their reports.
func Stamps(s *logstore.Store, now time.Time) (all []Stamp) {
	s.Scan(reportPrefix, func(key string, value []byte) bool {
		if at := strings.LastIndexByte(key, 0); at >= 0 && len(value) >= timeBytes {
			age := now.Sub(time.UnixMilli(int64(binary.BigEndian.Uint64(value))))
			kind, _, _ := strings.Cut(key[at+1:], "/")
			all = append(all, Stamp{key[len(reportPrefix):at], kind, max(age, 0), key, value[timeBytes:]})
		}
		return true
	})
	return all
}

// Report returns the migration's last report. A brief report has only the stamp's fields.
func (s Stamp) Report(isBrief bool) (r importapi.Report, err error) {
	if !isBrief {
		err = json.NewDecoder(flate.NewReader(bytes.NewReader(s.deflated))).Decode(&r)
	}
	r.Vhost, r.Kind, r.AgeMillis, r.IsLate = s.Vhost, s.Kind, s.Age.Milliseconds(), s.IsLate()
	r.Rows, r.Clients = append([]importapi.Row{}, r.Rows...), append([]importapi.Client{}, r.Clients...) // the lists must not be encoded as null
	if r.IsStale() {
		r.Withhold("the report is stale; check that the importer runs")
	}
	return r, err
}

// IsJoined reports whether a side-by-side migration of the vhost has begun and not ended. Its
// importer need not be running.
func IsJoined(s *logstore.Store, vhost string) bool {
	_, is := s.Get(inVhost(agreedPrefix, vhost))
	return is
}

// IsJoinedWith is like IsJoined, but only for a source with this cluster name.
func IsJoinedWith(s *logstore.Store, vhost, clusterName string) bool {
	_, is := s.Get(inVhost(agreedPrefix, vhost) + importapi.SourceItem(clusterName))
	return is
}

// Agreed returns all items of a vhost.
func Agreed(s *logstore.Store, vhost string) (a importapi.Agreed) {
	prefix := inVhost(agreedPrefix, vhost)
	s.Scan(prefix, func(key string, value []byte) bool {
		if key == prefix {
			a.Source = string(value)
		} else {
			a.Items = append(a.Items, key[len(prefix):])
		}
		return true
	})
	return a
}

// Agree changes a vhost's agreed items. It rejects a source broker other than the first one.
func Agree(ctx context.Context, s *logstore.Store, vhost string, change importapi.Agreed) error {
	prefix := inVhost(agreedPrefix, vhost)
	source, _ := s.Get(prefix)
	isOdd := func(item string) bool { return item == "" || len(item) > importapi.ItemBytesMax }
	switch all := slices.Concat(change.Items, change.Removed); {
	case change.Source == "" || len(change.Source) > sourceMax || len(all) > importapi.ChangesMax || slices.ContainsFunc(all, isOdd):
		return refuse("a change has a source, and at most %d items of 1 to %d bytes", importapi.ChangesMax, importapi.ItemBytesMax)
	case source != nil && string(source) != change.Source:
		return refuse("the vhost is joined with another broker")
	case len(change.Items) > 0 && s.Count(prefix)+len(change.Items) > importapi.AgreedItemMax:
		return refuse("the vhost has more than %d exchanges, queues and bindings", importapi.AgreedItemMax)
	}
	ops := map[string]logstore.Op{"": logstore.Put(prefix, []byte(change.Source))}
	for _, item := range change.Items {
		ops[item] = logstore.Put(prefix+item, []byte{1})
	}
	for _, item := range change.Removed {
		ops[item] = logstore.Remove(prefix + item)
	}
	txn := logstore.Txn{If: []logstore.Condition{logstore.KeyUnchanged(prefix, source)}}
	for _, op := range ops {
		txn.Do = append(txn.Do, op)
	}
	_, err := s.Commit(ctx, txn)
	return err
}

// Forget removes all keys of a vhost, provided that the conditions hold.
func Forget(ctx context.Context, s *logstore.Store, vhost string, only ...logstore.Condition) error {
	return remove(ctx, s, only, inVhost(agreedPrefix, vhost), inVhost(reportPrefix, vhost))
}

// ForgetStopped deletes the state of a vhost's stopped imports, and keeps that of running ones. A
// running import would continue from its memory, and store only its later changes. An import from
// Kafka counts as running until its report is late. An import from RabbitMQ counts as running while
// isLocked is set. If the vhost has other imports, it also counts as running until its report is
// late, because it may be reconnecting while the caller means another import.
func ForgetStopped(ctx context.Context, s *logstore.Store, vhost string, isLocked bool, now time.Time) error {
	stamps := slices.DeleteFunc(Stamps(s, now), func(stamp Stamp) bool { return stamp.Vhost != vhost })
	var stopped []logstore.Op
	var working error
	isJoined := isLocked
	for _, stamp := range stamps {
		switch {
		case stamp.Kind == importapi.KindRabbitMQ && (isLocked || len(stamps) > 1 && !stamp.IsLate()):
			isJoined = true
		case stamp.Kind == importapi.KindKafka && !stamp.IsLate():
			working = WorkingError("an import from Kafka has just reported; stop all its importers, and wait for a minute")
		default:
			stopped = append(stopped, logstore.Remove(stamp.key))
		}
	}
	if isJoined {
		working = WorkingError("an importer has joined the vhost with RabbitMQ; stop it and any standby first")
	} else if agreed := inVhost(agreedPrefix, vhost); s.Count(agreed) > 0 {
		if err := remove(ctx, s, nil, agreed); err != nil || len(stopped) == 0 {
			return err
		}
	}
	if len(stopped) == 0 {
		return working
	}
	_, err := s.Commit(ctx, logstore.Txn{Do: stopped})
	return err
}

// WorkingError means that ForgetStopped has found only running imports.
type WorkingError string

func (e WorkingError) Error() string { return string(e) }

// remove deletes a vhost's agreed items, and then the source's id, so that no other broker inherits
// any item.
func remove(ctx context.Context, s *logstore.Store, only []logstore.Condition, prefixes ...string) error {
	return removeUnless(ctx, s, only, func(string) bool { return false }, prefixes...)
}

func removeUnless(ctx context.Context, s *logstore.Store, only []logstore.Condition, isKept func(key string) bool, prefixes ...string) error {
	for _, prefix := range prefixes {
		var ops []logstore.Op
		s.Scan(prefix, func(key string, _ []byte) bool {
			if !isKept(key) {
				ops = append(ops, logstore.Remove(key))
			}
			return true
		})
		slices.Reverse(ops)
		for some := range slices.Chunk(ops, importapi.ChangesMax) {
			if _, err := s.Commit(ctx, logstore.Txn{If: only, Do: some}); err != nil {
				return err
			}
		}
	}
	return nil
}
