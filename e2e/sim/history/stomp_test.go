package history

import (
	"fmt"
	"time"

	drivers "github.com/polylog-broker/polylog/e2e/internal/client"
)

// stompPatience is how long a client of STOMP waits for a frame before it connects anew.
const stompPatience = 20 * time.Second

func (v *visit) connectSTOMP() (*drivers.STOMP, error) {
	socket, err := v.dial(v.node.STOMP)
	if err != nil {
		return nil, err
	}
	defer time.AfterFunc(stompPatience, func() { socket.Close() }).Stop()
	c, err := drivers.OpenSTOMP(socket, "login:"+v.user, "passcode:"+v.user, "heart-beat:2000,0")
	if err != nil {
		return nil, err
	}
	c.Patience = stompPatience
	go func() {
		for sleep(v.ctx, 2*time.Second) {
			socket.Write([]byte("\n")) // the visit sees any failure
		}
	}()
	return c, nil
}

// sendSTOMP sends bursts with one receipt at the end, some of them in a transaction.
func sendSTOMP(v *visit) error {
	destination := "destination:/amq/queue/" + v.flow.name
	if v.flow.name == everyFlow {
		destination = "destination:/exchange/" + everyFlow + "/" + everyFlow
	}
	c, err := v.connectSTOMP()
	for err == nil && v.goesOn() {
		ms, headers := v.burst(), []string{destination}
		// A message that a full queue refuses is kept unless it has a receipt of its own.
		send, last, isTransacted := c.Write, c.Call, v.rand.IntN(4) == 0
		if isTransacted {
			v.hide(isOpen, ms...)
			headers, last, err = append(headers, "transaction:t"), c.Write, c.Write("BEGIN", "", "transaction:t")
		} else if v.flow.reaches("reject", "schema") {
			ms = ms[:1]
		}
		for i := 0; i < len(ms) && err == nil; i++ {
			if i == len(ms)-1 {
				send = last
			}
			err = send("SEND", string(ms[i].body()), append(headers, fmt.Sprint("persistent:", !ms[i].transient), fmt.Sprint("priority:", ms[i].priority))...)
		}
		if isTransacted && err == nil {
			v.commitWhole(ms)
			err = c.Call("COMMIT", "", "transaction:t")
		}
		if err == nil {
			v.confirm(ms...)
		}
	}
	return err
}

// consumeSTOMP has some of its acknowledgements confirmed by a receipt.
func consumeSTOMP(v *visit) error {
	c, err := v.connectSTOMP()
	if err != nil {
		return err
	}
	v.prefetch = pick(v.rand, 1, 1, 8, 100)
	err = c.Subscribe("0", "/amq/queue/"+v.from, "ack:client-individual", fmt.Sprint("prefetch-count:", v.prefetch))
	for w := (&worker{visit: v}); err == nil; {
		err = w.answerSTOMP(c)
	}
	return err
}

func (w *worker) answerSTOMP(c *drivers.STOMP) error {
	stop := w.watchWaiting()
	f, err := c.Next()
	if stop(); err != nil {
		return err
	}
	m, id := w.take([]byte(f.Body), f.Headers["redelivered"] == "false"), "id:"+f.Headers["ack"]
	w.checkUserID(f.Headers["user-id"])
	switch w.work(m) {
	case giveBack, fail:
		return c.Write("NACK", "", id)
	case reject:
		return c.Write("NACK", "", id, "requeue:false")
	}
	if w.acked = append(w.acked, m); w.rand.IntN(4) > 0 {
		return c.Write("ACK", "", id)
	}
	return w.confirmAcks(func() error { return c.Call("ACK", "", id) })
}
