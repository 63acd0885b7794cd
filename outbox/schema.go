package outbox

import "strings"

// The values of the column state, with the meaning of the column due_ms in each. One index on
// (state, due_ms, seq) so serves the relay, the timers and the removal of old rows.
//
// A key is held while one of its messages is retried. That row and the rows behind it carry the key
// in the column held_key. Of the rows of a held key, exactly one is stateRetrying.
const (
	stateReady    = "0" // due_ms is 0
	stateDelayed  = "1" // due_ms is when the row becomes ready
	stateRetrying = "2" // due_ms is the time of the next attempt
	stateHeld     = "3" // due_ms is 0
	stateSent     = "4" // due_ms is when the row was sent
	stateGivenUp  = "5" // due_ms is when the row was given up
)

// dueToGiveUp is the due_ms of a retrying row that an operator wants given up. The relay that has
// the row's slot does that, since only that relay may pass the key on.
const dueToGiveUp = "-1"

// Schema returns the statements that create the outbox's two tables, for a migration tool.
func (o *Outbox[Tx]) Schema() []string {
	columns := `CREATE TABLE IF NOT EXISTS {table} (
	seq {serial},
	state SMALLINT NOT NULL,
	due_ms BIGINT NOT NULL,
	created_ms BIGINT NOT NULL,
	slot INTEGER NOT NULL,
	attempts INTEGER NOT NULL DEFAULT 0,
	body_size BIGINT NOT NULL,
	message_id {name} NOT NULL,
	exchange_name {name} NOT NULL,
	topic {name} NOT NULL,
	message_key {name} NOT NULL,
	held_key {name},
	last_error {text},
	headers {text} NOT NULL,
	body {bytes}`
	relays := `CREATE TABLE IF NOT EXISTS {table}_relays (
	id {name} PRIMARY KEY,
	slots BIGINT NOT NULL,
	expires_ms BIGINT NOT NULL,
	beats BIGINT NOT NULL
){options}`
	if o.db.dialect == MySQL {
		return o.db.dialect.expand(o.table, relays, columns+`,
	INDEX {index}_due (state, due_ms, seq),
	INDEX {index}_held (held_key, seq)
){options}`)
	}
	return o.db.dialect.expand(o.table, relays, columns+"\n){options}",
		"CREATE INDEX IF NOT EXISTS {index}_due ON {on} (state, due_ms, seq)",
		"CREATE INDEX IF NOT EXISTS {index}_held ON {on} (held_key, seq) WHERE held_key IS NOT NULL")
}

// Schema returns the statements that create the inbox's table, for a migration tool.
func (in *Inbox[Tx]) Schema() []string {
	columns := `CREATE TABLE IF NOT EXISTS {table} (
	id {id} PRIMARY KEY,
	expires_ms BIGINT NOT NULL`
	if in.db.dialect == MySQL {
		return in.db.dialect.expand(in.table, columns+",\n\tINDEX {index}_expires (expires_ms)\n){options}")
	}
	return in.db.dialect.expand(in.table, columns+"\n)",
		"CREATE INDEX IF NOT EXISTS {index}_expires ON {on} (expires_ms)")
}

// expand fills in the table's name and the dialect's types.
func (d Dialect) expand(table string, statements ...string) []string {
	types := map[Dialect][]string{
		// The relay's polls step over the index entries of sent rows until a vacuum, which by
		// default waits for a fifth of the table to change.
		PostgreSQL: {"{serial}", "BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY",
			"{name}", "TEXT", "{id}", `TEXT COLLATE "C"`, "{text}", "TEXT", "{bytes}", "BYTEA", "{options}",
			" WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 50000, vacuum_index_cleanup = true)"},
		// Binary types, because MySQL's text compares without regard to case or trailing spaces.
		MySQL: {"{serial}", "BIGINT AUTO_INCREMENT PRIMARY KEY",
			"{name}", "VARBINARY(255)", "{id}", "VARBINARY(511)", "{text}", "MEDIUMBLOB", "{bytes}", "LONGBLOB",
			"{options}", " ENGINE = InnoDB"},
		SQLite: {"{serial}", "INTEGER PRIMARY KEY AUTOINCREMENT",
			"{name}", "TEXT", "{id}", "TEXT", "{text}", "TEXT", "{bytes}", "BLOB", "{options}", ""},
	}
	index, on := unqualified(table), table
	if d == SQLite { // it takes the schema with the index, and not with the table
		index, on = on, index
	}
	r := strings.NewReplacer(append(types[d], "{table}", table, "{index}", index, "{on}", on)...)
	for i, s := range statements {
		statements[i] = r.Replace(s)
	}
	return statements
}
