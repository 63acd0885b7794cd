package server

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
)

// stuckFront has connections that do not end before all front-ends have been told to cut theirs.
type stuckFront struct {
	frontEnd
	reported *sync.WaitGroup
}

func (f stuckFront) Drain(context.Context) error {
	f.reported.Done()
	f.reported.Wait()
	return nil
}

// The bubble fails the test if the front-ends wait for each other for ever.
func TestAStuckConnectionKeepsNoOtherProtocolOpen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(*testing.T) {
		stuck := stuckFront{reported: new(sync.WaitGroup)}
		stuck.reported.Add(2)
		g := &Gateway{fronts: []front{{protocol: "amqp", frontEnd: stuck}, {protocol: "kafka", frontEnd: stuck}}}
		g.cutConnections()
	})
}
