package outbox

import (
	"context"
	"fmt"
	"strings"
)

// CreateTables creates the outbox's tables if they do not exist. Every instance may call it at
// its start.
//
// On PostgreSQL, a table without a schema in its name belongs in the first schema of the search
// path. CreateTables fails instead of hiding an outbox in a later schema that this service may
// have been using. Options.Table must then name the schema.
func (o *Outbox[Tx]) CreateTables(ctx context.Context) error {
	return o.db.create(ctx, tables{
		name: o.table, lastIndex: o.table + "_held", statements: o.Schema(), contents: "its messages",
		// A drained table counts too, because its relay may be the one that sends this service's next
		// messages. The table of relays keeps a row once any has run, and its size needs no privilege.
		inUse: "EXISTS (SELECT FROM {table}) OR pg_relation_size(to_regclass('" + o.table + "_relays')) > 0",
	})
}

// CreateTables creates the inbox's table if it does not exist. Every instance may call it at its
// start.
//
// On PostgreSQL it fails instead of hiding a table in a later schema of the search path that has
// this consumer's ids. InboxOptions.Table must then name the schema.
func (in *Inbox[Tx]) CreateTables(ctx context.Context) error {
	return in.db.create(ctx, tables{
		name: in.table, lastIndex: in.table + "_expires", statements: in.Schema(),
		contents: fmt.Sprintf("ids of the consumer %q", in.consumer),
		inUse:    "EXISTS (SELECT FROM {table} WHERE starts_with(id, ?) OR starts_with(id, ?))",
		args:     []any{in.consumer + "/", in.consumer + "#"},
	})
}

// tables describes the tables of an outbox or an inbox.
type tables struct {
	name       string
	statements []string
	lastIndex  string // the index that the last statement creates

	// inUse is a PostgreSQL condition, with its arguments. It holds if the table {table} has
	// contents that this service may need.
	inUse    string
	args     []any
	contents string // describes those contents in an error
}

func (db *DB[Tx]) create(ctx context.Context, t tables) error {
	err := db.own(ctx, backgroundWrite, func(tx Tx) error {
		if db.dialect == PostgreSQL {
			// In PostgreSQL, IF NOT EXISTS fails when two run at once, and for an index that
			// exists it still waits for all open transactions on the table.
			if _, err := db.exec(ctx, tx, "SELECT pg_advisory_xact_lock(hashtext('outbox schema'))"); err != nil {
				return err
			}
			if exist, err := db.findOwn(ctx, tx, t); err != nil || exist {
				return err
			}
		}
		for _, s := range t.statements {
			if _, err := db.exec(ctx, tx, s); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("outbox: creating tables: %w", err)
	}
	return nil
}

// findOwn reports whether the tables exist in the PostgreSQL schema in which they would be created.
// It returns an error if creating them would hide tables that the service may need. Rows do not
// record which service wrote them, so only the operator can decide that.
func (db *DB[Tx]) findOwn(ctx context.Context, tx Tx, t tables) (exist bool, err error) {
	var own, other, quoted string // own and other are schemas, and quoted is other in SQL
	var mayCreate, mayWrite, mayRead bool
	err = db.query(ctx, tx, func(row Row) error {
		return row.Scan(&own, &other, &quoted, &mayCreate, &mayWrite, &mayRead)
	}, `SELECT COALESCE(current_schema(), nspname), nspname, quote_ident(nspname),
		COALESCE(has_schema_privilege(current_schema(), 'CREATE'), false),
		has_table_privilege(c.oid, 'INSERT, UPDATE'), has_table_privilege(c.oid, 'SELECT')
		FROM pg_index JOIN pg_class c ON c.oid = indrelid JOIN pg_namespace n ON n.oid = relnamespace
		WHERE indexrelid = to_regclass('`+t.lastIndex+`')`)
	switch {
	case err != nil || other == "":
		return false, err
	case other == own || t.name != unqualified(t.name):
		return true, nil
	case !mayWrite:
		return false, nil
	case !mayCreate:
		return false, fmt.Errorf("the search path finds %[1]s.%[2]s, but begins with the schema %[3]s; %[4]s if that is this "+
			"service's table, or grant CREATE on the schema %[3]s", other, t.name, own, t.stepToKeep(other))
	}
	if mayRead {
		condition := strings.ReplaceAll(t.inUse, "{table}", quoted+"."+t.name)
		if inUse, err := column[bool](ctx, db, tx, "SELECT "+condition, t.args...); err != nil || !inUse[0] {
			return false, err
		}
	}
	return false, fmt.Errorf("a new table %[3]s.%[2]s would hide %[1]s.%[2]s, which this service can write to, and which may have %[4]s; "+
		"%[5]s if this service has been using that table, or %[6]s for a new one",
		other, t.name, own, t.contents, t.stepToKeep(other), t.stepToCreate(own))
}

// stepToKeep says how a service goes on using the table in a schema. The option Table cannot name a
// schema that needs quotes, such as that of the role "order-service".
func (t tables) stepToKeep(schema string) string {
	if full := schema + "." + t.name; isTableName(full) {
		return fmt.Sprintf("set the option Table to %q", full)
	}
	return fmt.Sprintf("begin the search path with the schema %q", schema)
}

// stepToCreate says how a service gets a table in the first schema of its search path.
func (t tables) stepToCreate(schema string) string {
	if isTableName(schema + "." + t.name) {
		return t.stepToKeep(schema)
	}
	return "set the option Table to a name that no other service uses"
}
