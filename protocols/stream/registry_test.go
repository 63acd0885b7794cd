package stream

import (
	"errors"
	"strings"
	"sync"
	"testing"
)

func TestRegistryHoldsALimitAmongConcurrentClients(t *testing.T) {
	t.Parallel()
	const limit = 5
	r := &Registry{Admit: func(_ *Client, _ bool, here Counts) error {
		if here.UserConnections > limit || here.UserChannels > limit {
			return errors.New("too many")
		}
		return nil
	}}
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() { r.Add(&Client{User: "u", Vhost: "v"}) })
	}
	all.Wait()
	clients := r.Clients()
	for _, c := range clients {
		all.Go(func() { r.OpenChannel(c); r.OpenChannel(c) })
	}
	all.Wait()
	if got := r.Counts("u", "v"); len(clients) != limit || got != (Counts{limit, limit, limit}) {
		t.Fatalf("%d clients are in, and are counted as %+v", len(clients), got)
	}

	for _, c := range clients {
		r.Remove(c)
		r.CloseChannel(c) // An operator has closed the connection, which now cleans up.
		r.Remove(c)
	}
	churn := r.Churn()
	if len(r.Clients())+len(r.byUser)+len(r.byVhost) > 0 || churn != (Churn{50, 50, 2 * limit, 2 * limit}) {
		t.Errorf("left are %v, %v and %v, after %+v", r.Clients(), r.byUser, r.byVhost, churn)
	}
}

func TestClientKeepsLittleOfWhatItIsTold(t *testing.T) {
	t.Parallel()
	var c Client
	c.SetAbout(About{Name: strings.Repeat("n", 60_000), Properties: make([]byte, 60_000)})
	if a := c.About(); len(a.Name) != textKept || a.Properties != nil {
		t.Errorf("it keeps a name of %d bytes and properties of %d", len(a.Name), len(a.Properties))
	}
}
