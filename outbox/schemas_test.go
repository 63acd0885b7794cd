//go:build soak

package outbox_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/polylog-broker/polylog/outbox"
)

// neighbours returns two services in one PostgreSQL database. The shop has its tables in the schema
// public. Billing has a role and a schema of its own, the given rights on the shop's tables, and no
// tables yet.
func neighbours(t *testing.T, rights string) (shop, billing *fixture, schema string) {
	t.Parallel()
	shop = newFixture(t, postgres, postgres.create(t))
	schema = fmt.Sprint("billing", created.Add(1))
	shop.exec("CREATE ROLE " + schema + " LOGIN")
	shop.exec("CREATE SCHEMA AUTHORIZATION " + schema)
	if rights != "" {
		shop.exec("GRANT " + rights + " ON ALL TABLES IN SCHEMA public TO " + schema)
	}
	return shop, connect(t, postgres, strings.Replace(shop.dsn, "//postgres@", "//"+schema+"@", 1)), schema
}

func (f *fixture) handles(id string) (ran bool) {
	check(f, f.inbox.Handle(f.ctx, id, func(any) error { ran = true; return nil }))
	return ran
}

// expectSeparate creates billing's tables, and checks that it shares nothing with the shop.
func expectSeparate(shop, billing *fixture) {
	for range 2 {
		check(billing, billing.box.CreateTables(billing.ctx))
		check(billing, billing.inbox.CreateTables(billing.ctx))
	}
	billing.publish(outbox.Message{ID: "invoice", Topic: "t", Key: "k"})
	equal(shop, shop.strings("SELECT topic FROM outbox WHERE message_id = 'invoice'"))
	s := new(scripted)
	billing.relay(s, relayOptions{})
	billing.awaitSent(1)
	equal(billing, s.ids("k"), "invoice")
	equal(billing, []bool{shop.handles("order"), billing.handles("order")}, true, true)
}

// expectStep checks that CreateTables fails, and names the table that the service may be using.
func expectStep(t *testing.T, create func(context.Context) error, table string) {
	t.Helper()
	if err := create(t.Context()); err == nil || !strings.Contains(err.Error(), `set the option Table to "`+table+`"`) {
		t.Fatalf("CreateTables returned %v", err)
	}
}

func TestEachServiceGetsTablesOfItsOwn(t *testing.T) {
	t.Parallel()
	t.Run("without rights on a table with a backlog", func(t *testing.T) {
		shop, billing, _ := neighbours(t, "")
		shop.publish(outbox.Message{Topic: "t", Key: "k"})
		shop.handles("earlier")
		expectSeparate(shop, billing)
	})
	t.Run("with rights on a table that was never used", func(t *testing.T) {
		shop, billing, _ := neighbours(t, "ALL")
		expectSeparate(shop, billing)
	})
	t.Run("in two databases of MariaDB", func(t *testing.T) {
		t.Parallel()
		expectSeparate(newFixture(t, mariaDB, mariaDB.create(t)), connect(t, mariaDB, mariaDB.create(t)))
	})
}

func TestAnotherSchemasTableIsNotHiddenWhileItMayBeNeeded(t *testing.T) {
	t.Parallel()
	t.Run("unsent rows", func(t *testing.T) {
		_, billing, _ := neighbours(t, "ALL")
		billing.publish(outbox.Message{ID: "unsent", Topic: "t"})
		expectStep(t, billing.box.CreateTables, "public.outbox")

		var err error
		billing.box, err = outbox.New(billing.db, outbox.Options{Table: "public.outbox"})
		check(t, err)
		check(t, billing.box.CreateTables(billing.ctx))
		billing.relay(new(scripted), relayOptions{})
		billing.awaitSent(1)
	})
	t.Run("an empty table whose relay has another role", func(t *testing.T) {
		shop, billing, role := neighbours(t, "")
		shop.exec("GRANT ALL ON outbox TO " + role)
		billing.publish(outbox.Message{Topic: "t"})
		stop := shop.relay(new(scripted), relayOptions{})
		shop.awaitSent(1)
		shop.exec("DELETE FROM outbox")
		expectStep(t, billing.box.CreateTables, "public.outbox")
		stop()
		expectStep(t, billing.box.CreateTables, "public.outbox")
	})
	t.Run("recorded ids", func(t *testing.T) {
		_, billing, schema := neighbours(t, "ALL")
		billing.handles("order")
		expectStep(t, billing.inbox.CreateTables, "public.inbox")

		chosen, err := outbox.NewInbox(billing.db, "test", outbox.InboxOptions{Table: schema + ".inbox"})
		check(t, err)
		check(t, chosen.CreateTables(billing.ctx))
	})
	t.Run("rows that cannot be read", func(t *testing.T) {
		_, billing, _ := neighbours(t, "INSERT")
		expectStep(t, billing.box.CreateTables, "public.outbox")
	})
	t.Run("a schema that the option cannot name", func(t *testing.T) {
		shop, billing, role := neighbours(t, "ALL")
		billing.publish(outbox.Message{Topic: "t"})
		shop.exec("ALTER SCHEMA " + role + ` RENAME TO "Order-Service"`)
		shop.exec("ALTER ROLE " + role + ` SET search_path = "Order-Service", public`)
		billing = connect(t, postgres, billing.dsn)
		if err := billing.box.CreateTables(billing.ctx); err == nil || !strings.Contains(err.Error(), "a name that no other service uses") {
			t.Fatalf("CreateTables returned %v", err)
		}
		chosen, err := outbox.New(billing.db, outbox.Options{Table: "orders_outbox"})
		check(t, err)
		check(t, chosen.CreateTables(billing.ctx))
		equal(shop, shop.strings("SELECT schemaname FROM pg_tables WHERE tablename = 'orders_outbox'"), "Order-Service")
	})
	t.Run("no right to create tables", func(t *testing.T) {
		shop, billing, role := neighbours(t, "ALL")
		shop.exec("REVOKE CREATE ON SCHEMA " + role + " FROM " + role)
		expectStep(t, billing.box.CreateTables, "public.outbox")
	})
}
