package topic

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

func captureSpec(name string, settings ...string) Spec {
	s := Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: Retain, Durable: true, Config: map[string]string{ConfigCaptureExchanges: ".*"}}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		s.Config[key] = value
	}
	return s
}

func expectCaptures(t *testing.T, c *Catalog, namespace, exchange, key string, want int) {
	t.Helper()
	if got, err := c.AppendCaptures(nil, namespace, exchange, key); err != nil || len(got) != want {
		t.Errorf("%d topics capture %q, %q in vhost %q, want %d (%v)", len(got), exchange, key, namespace, want, err)
	}
}

func TestCapturesFollowEveryChange(t *testing.T) {
	t.Parallel()
	c := openCatalog(openStore(t), time.Now)
	check := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	implicit := func(name string) *Topic {
		made, err := c.Create(t.Context(), Spec{Namespace: "/", Name: name, Partitions: 1, AckPolicy: Retain, Implicit: ImplicitKafka})
		check(err)
		return made
	}
	first := implicit("first")
	expectCaptures(t, c, "/", "jobs", "mail", 0)
	check(c.Alter(t.Context(), first, []Change{{Set, ConfigCaptureExchanges, "^jobs$"}}))
	if first.Latest().Implicit != Explicit {
		t.Error("a queue could adopt the capture topic")
	}
	second, err := c.Adopt(t.Context(), implicit("second"), captureSpec("second", "capture.keys=^mail$"))
	check(err)
	for _, c := range []*Catalog{c, openCatalog(c.store, time.Now)} {
		expectCaptures(t, c, "/", "jobs", "mail", 2)
		expectCaptures(t, c, "/", "jobs", "other", 1)
		expectCaptures(t, c, "/", "other", "other", 0)
		expectCaptures(t, c, "other", "jobs", "mail", 0)
	}
	check(c.Alter(t.Context(), second, []Change{{Reset, ConfigCaptureKeys, ""}}))
	expectCaptures(t, c, "/", "jobs", "other", 2)
	check(c.Alter(t.Context(), first, []Change{{Reset, ConfigCaptureExchanges, ""}}))
	check(c.Delete(t.Context(), second))
	expectCaptures(t, c, "/", "jobs", "mail", 0)
	if n := c.store.Count(capturePrefix); n != 0 {
		t.Errorf("%d keys remain", n)
	}
}

func TestCaptureLimitHoldsForConcurrentCreations(t *testing.T) {
	t.Parallel()
	c := openCatalog(openStore(t), time.Now)
	var creators sync.WaitGroup
	for i := range 3 * capturesMax {
		creators.Go(func() {
			if _, err := c.Create(t.Context(), captureSpec(fmt.Sprint("all", i))); err != nil && !isA[*ConfigError](err) {
				t.Error(err)
			}
		})
	}
	creators.Wait()
	expectCaptures(t, c, "/", "x", "k", capturesMax)
	all, _ := c.All()
	if _, err := c.Create(t.Context(), captureSpec(all[0].Name)); !isA[*ExistsError](err) {
		t.Errorf("a repeated creation at the limit: %v", err)
	}
}

func TestCaptureRejectsUnsafeSettings(t *testing.T) {
	t.Parallel()
	c := openCatalog(openStore(t), time.Now)
	for setting, cause := range map[string]string{
		"capture.exchanges=(a": "missing closing )", "capture.keys=(?=a)": "lookaround", "capture.exchanges=": "1 to 255 bytes",
		"ack.policy=until-read": "combined", "route.exchange=x": "combined", "remote.write=direct": "combined",
		"schema.subject=s": "combined", "mqtt.topic=true": "combined",
	} {
		if _, err := c.Create(t.Context(), captureSpec("all", setting)); !isA[*ConfigError](err) || !strings.Contains(err.Error(), cause) {
			t.Errorf("%s: got %v, want %q", setting, err, cause)
		}
	}
	queue := captureSpec("queue")
	queue.AckPolicy = Delete
	if _, err := c.Create(t.Context(), queue); !isA[*ConfigError](err) {
		t.Errorf("a capturing queue: %v", err)
	}
	if _, err := ParseConfig(map[string]string{ConfigCaptureKeys: "a"}); !isA[*ConfigError](err) {
		t.Errorf("capture.keys alone: %v", err)
	}
}
