package outbox

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Dialect names the SQL that a database speaks.
type Dialect int

// The dialects. MySQL is also that of MariaDB.
const (
	PostgreSQL Dialect = iota + 1
	MySQL
	SQLite
)

// postgresSettings begins this package's own transactions. Every query here has an index, but the
// statistics of a queue are always out of date, and a plan that was cached for an empty table would
// scan a full one. The timeout frees the locks of a relay whose machine has vanished.
const postgresSettings = `SELECT set_config('enable_seqscan', 'off', true),
	set_config('enable_bitmapscan', 'off', true), set_config('jit', 'off', true),
	set_config('idle_in_transaction_session_timeout', '60s', true)`

// postgresDefaults undoes the part of postgresSettings that concerns the planner.
const postgresDefaults = `SELECT set_config('enable_seqscan', NULL, true),
	set_config('enable_bitmapscan', NULL, true), set_config('jit', NULL, true)`

// now returns the expression for the database's time in milliseconds since 1970. All times come
// from that clock, so the clocks of the instances need not agree.
func (d Dialect) now() string {
	switch d {
	case PostgreSQL:
		return "CAST(floor(extract(epoch FROM statement_timestamp()) * 1000) AS BIGINT)"
	case MySQL:
		return "(TIMESTAMPDIFF(MICROSECOND, '1970-01-01 00:00:00', UTC_TIMESTAMP(6)) DIV 1000)"
	default:
		return "CAST(round((julianday('now') - 2440587.5) * 86400000) AS INTEGER)"
	}
}

// millis rounds a duration up to the unit of the tables.
func millis(d time.Duration) int64 {
	if d%time.Millisecond > 0 {
		return d.Milliseconds() + 1
	}
	return d.Milliseconds()
}

// bind turns each ? into the dialect's placeholder.
func (d Dialect) bind(query string) string {
	if d != PostgreSQL {
		return query
	}
	var b strings.Builder
	for n := 1; ; n++ {
		before, after, found := strings.Cut(query, "?")
		b.WriteString(before)
		if !found {
			return b.String()
		}
		b.WriteString("$" + strconv.Itoa(n))
		query = after
	}
}

// seqIn returns a condition that selects rows by their numbers, and its arguments.
func (d Dialect) seqIn(seqs []int64) (string, []any) {
	var list []byte
	for _, seq := range seqs {
		list = append(strconv.AppendInt(list, seq, 10), ',')
	}
	list = list[:len(list)-1]
	if d == PostgreSQL {
		// One statement for all lengths, since drivers cache prepared statements by their text.
		return "seq = ANY(CAST(CAST(? AS TEXT) AS BIGINT[]))", []any{"{" + string(list) + "}"}
	}
	return "seq IN (" + string(list) + ")", nil
}

// index returns the hint that makes MySQL use an index. Without the hint MySQL scans a small table,
// and waits for the locks of rows that it was not asked about.
func (d Dialect) index(name string) string {
	if d == MySQL {
		return " FORCE INDEX (" + unqualified(name) + ")"
	}
	return ""
}

// unqualified returns the name of a table or index without its schema.
func unqualified(name string) string { return name[strings.IndexByte(name, '.')+1:] }

// deleteFrom begins a statement that deletes rows by their primary keys.
func (d Dialect) deleteFrom(table string) string {
	if d == MySQL {
		return "DELETE " + table + " FROM " + table + d.index("PRIMARY")
	}
	return "DELETE FROM " + table
}

// slotIn is the condition that a row's slot is in the set of slots that is its argument.
func (d Dialect) slotIn() string {
	if d == PostgreSQL {
		return "((CAST(? AS BIGINT) >> slot) & 1) <> 0"
	}
	return "((? >> slot) & 1) <> 0"
}

// tableName leaves room for the suffixes of index names within PostgreSQL's 63 bytes. The name
// with its schema is also that of a notification channel, which has the same limit.
var tableName = regexp.MustCompile(`^([a-z_][a-z0-9_]*\.)?[a-z_][a-z0-9_]{0,47}$`)

func (d Dialect) check(table string) error {
	if d < PostgreSQL || d > SQLite {
		return fmt.Errorf("outbox: unknown dialect %d", d)
	}
	if !isTableName(table) {
		return fmt.Errorf("outbox: invalid table name %q: use TABLE or SCHEMA.TABLE, at most 63 characters in "+
			"total; each part must be 1 to 48 of a-z, 0-9 and _, and not start with a digit", table)
	}
	return nil
}

func isTableName(table string) bool { return tableName.MatchString(table) && len(table) <= 63 }
