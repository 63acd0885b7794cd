package amqp

import "github.com/polylog-broker/polylog/protocols/amqp/wire"

// A change of a queue, exchange or binding waits for the disk. It runs in the background, so that
// the connection's other channels continue and their changes share the fsync. The next frame on the
// same channel waits for it.

// perform runs a method and sends the reply that it returns. The method must use neither the frame
// nor any state that the connection's reader owns.
func (ch *channel) perform(id wire.MethodID, noWait bool, method func() (wire.Method, error)) error {
	// A client that sets no-wait cannot know when its other channels may rely on the change.
	if noWait || len(ch.c.channels) == 1 {
		ok, err := method()
		return ch.answer(err, noWait, ok)
	}
	if err := ch.syncAcks(); err != nil {
		return err
	}
	outcome := make(chan error, 1)
	ch.outcome = outcome
	go func() {
		ok, err := method()
		if err == nil {
			ch.write(ok)
		} else {
			ch.c.Post(ch.finishBackground)
		}
		outcome <- explainIf(err, id)
	}()
	return ch.c.out.Await()
}

// answer replies to a method, unless it failed or the client wants no reply.
func (ch *channel) answer(err error, noWait bool, ok wire.Method) error {
	if err != nil || noWait {
		return err
	}
	return ch.reply(ok)
}

// awaitBackground waits for the channel's method in the background, if any, and returns its error.
func (ch *channel) awaitBackground() error {
	outcome := ch.outcome
	if outcome == nil {
		return nil
	}
	ch.outcome = nil
	return <-outcome
}

// finishBackground is like awaitBackground, but reports a failure to the client. An error from
// finishBackground itself closes the connection.
func (ch *channel) finishBackground() error {
	if err := ch.awaitBackground(); err != nil && !ch.closing {
		return ch.c.onChannel(ch, err)
	}
	return nil
}
