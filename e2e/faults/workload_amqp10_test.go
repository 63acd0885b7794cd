package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	amqp10 "github.com/Azure/go-amqp"
)

// visits10 runs f with a session of AMQP 1.0 beside each visit, to the same process.
func (w *workload) visits10(ctx context.Context, r *rand.Rand, f func(*visit, *amqp10.Session)) {
	w.world.visits(ctx, r, func(v *visit) {
		sock, err := net.DialTimeout("tcp", v.conn.RemoteAddr().String(), confirmWait)
		if err != nil {
			return
		}
		defer sock.Close()
		// A node that is paused or cut off never answers.
		defer context.AfterFunc(v.ctx, func() { sock.SetDeadline(time.Now().Add(confirmWait)) })()
		conn, err := amqp10.NewConn(v.ctx, sock, &amqp10.ConnOptions{SASLType: amqp10.SASLTypeAnonymous(), IdleTimeout: -1})
		if err != nil {
			return
		}
		defer conn.Close()
		if _, err := v.conn.Channel(); err != nil {
			return // the broker may have been started again in between
		}
		if s, err := conn.NewSession(v.ctx, nil); err == nil {
			f(v, s)
		}
	})
}

// sender10 is publisher for AMQP 1.0.
func (w *workload) sender10(queue string, r *rand.Rand) {
	serial := 0
	w.visits10(w.feed, r, func(v *visit, s *amqp10.Session) {
		l, err := s.NewSender(v.ctx, "/queues/"+queue, nil)
		for err == nil && v.ctx.Err() == nil {
			ctx, cancel := context.WithTimeout(w.t.Context(), confirmWait)
			waits := map[queued]amqp10.SendReceipt{}
			for n := 1 + r.IntN(4); n > 0 && err == nil; n-- {
				m := queued{queue, fmt.Sprint(queue, "-v1-", serial)}
				serial++
				w.ledger.publishing(v, m)
				body := amqp10.NewMessage([]byte(m.id + "." + strings.Repeat("x", w.plan.size(r))))
				var receipt amqp10.SendReceipt
				if receipt, err = l.SendWithReceipt(ctx, body, nil); err == nil {
					waits[m] = receipt
				}
			}
			for m, receipt := range waits {
				state, failure := receipt.Wait(ctx)
				_, accepted := state.(*amqp10.StateAccepted)
				if w.ledger.confirmed(v, m, accepted); !accepted {
					err = fmt.Errorf("the outcome is %v, %v", state, failure)
				}
			}
			cancel()
			w.pause(v.ctx, w.plan.gap(r))
		}
	})
}

// receiver10 is consumer for AMQP 1.0. It settles second, so the broker's answer to an outcome says
// that the outcome is on disk.
func (w *workload) receiver10(queue string, r *rand.Rand) {
	w.visits10(w.take, r, func(v *visit, s *amqp10.Session) {
		second := amqp10.ReceiverSettleModeSecond
		l, err := s.NewReceiver(v.ctx, "/queues/"+queue, &amqp10.ReceiverOptions{Credit: 5, SettlementMode: &second})
		for err == nil {
			var d *amqp10.Message
			if d, err = l.Receive(v.ctx, nil); err != nil {
				return
			}
			id, _, _ := strings.Cut(string(d.GetData()), ".")
			ms := []queued{{queue, id}}
			w.ledger.delivered(v, ms[0], !d.Header.FirstAcquirer)
			switch p := r.IntN(100); {
			case p < 88:
				w.ledger.acking(v, ms)
				if err = l.AcceptMessage(v.ctx, d); err == nil {
					w.ledger.settled(v, ms)
				}
			case p < 98:
				w.ledger.gaveBack(v, ms)
				err = l.ModifyMessage(v.ctx, d, &amqp10.ModifyMessageOptions{DeliveryFailed: p%2 == 0})
			default:
				return
			}
		}
	})
}
