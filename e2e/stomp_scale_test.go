package e2e

import (
	"fmt"
	"sync"
	"syscall"
	"testing"

	"github.com/polylog-broker/polylog/e2e/harness"
	"github.com/polylog-broker/polylog/e2e/internal/client"
	"github.com/polylog-broker/polylog/logstore/seed"
)

// TestSTOMPScalesToIdleSubscribers connects 10,000 subscribers with heartbeats, as Spring's relay
// does. Each has had a message.
func TestSTOMPScalesToIdleSubscribers(t *testing.T) {
	seed.Soak(t)
	var files syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files))
	subscribers := make([]*client.STOMP, min(files.Cur-500, 10_000))
	for _, c := range []struct {
		name   string
		topics int
		limit  int64 // of resident memory, which includes the room that the collector keeps
	}{{"one topic", 1, 36 << 10}, {"a topic each", len(subscribers), 56 << 10}} {
		t.Run(c.name, func(t *testing.T) {
			b := harness.Start(t, harness.Options{Alone: true, STOMP: true, Args: []string{
				"--set", "amqp.connections=11000", "--set", "limits.connections=11000",
			}})
			sender, before := client.DialSTOMP(t, b.STOMP), memory(t, b)
			const workers = 100
			var all sync.WaitGroup
			for first := range workers {
				all.Go(func() {
					for i := first; i < len(subscribers) && !t.Failed(); i += workers {
						s, err := client.ConnectSTOMP(b.STOMP, "heart-beat:0,10000")
						if err == nil {
							t.Cleanup(func() { s.Conn.Close() })
							subscribers[i], err = s, s.Subscribe("0", fmt.Sprint("/topic/", i%c.topics))
						}
						if err != nil {
							t.Errorf("subscriber %d: %v", i, err)
						}
					}
				})
			}
			if all.Wait(); t.Failed() {
				t.FailNow()
			}
			for i := range c.topics {
				must(t, sender.Write("SEND", "m", fmt.Sprint("destination:/topic/", i)))
			}
			for _, s := range subscribers {
				s.Expect(t, "m")
			}
			checkMemoryOfEach(t, b, before, len(subscribers), c.limit)
		})
	}
}
