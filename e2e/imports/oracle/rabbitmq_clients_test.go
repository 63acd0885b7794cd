package oracle

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// rabbitSide is one of the two brokers. In the play on the old broker alone, both have its
// addresses.
type rabbitSide struct {
	name  string
	amqp  []string // of each node
	http  string
	stomp string // of one node; "" if the site has none
}

var errNotFound = errors.New("it does not exist")

// api calls the management API, and returns the answer's body.
func (s *rabbitSide) api(method, path string, body any) (string, error) {
	var text []byte
	if body != nil {
		text, _ = json.Marshal(body) // it has only maps, strings and numbers
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://guest:guest@"+s.http+"/api/"+path, bytes.NewReader(text))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header["Idempotency-Key"] = nil // then the client tries again if RabbitMQ has just closed an idle connection
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err = io.ReadAll(res.Body)
	if res.StatusCode == http.StatusNotFound {
		err = fmt.Errorf("%s %s: %w", path, s.name, errNotFound)
	} else if res.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("%s %s %s: %s %s", method, path, s.name, res.Status, text)
	}
	return string(text), err
}

// service is one instance of an application, with one channel. Its first error becomes a fact, and
// what it is asked to do afterwards has no effect.
type service struct {
	team *team
	name string
	side *rabbitSide

	conn      *amqp.Connection
	ch        *amqp.Channel // nil if it could not connect
	failure   sync.Once
	tags      []string
	isPrivate bool // it has an exclusive queue
	stopping  chan struct{}
	running   sync.WaitGroup
	marks     chan struct{} // see flush
}

func (tm *team) connect(name, user string, side *rabbitSide) *service {
	s := &service{team: tm, name: name, side: side, stopping: make(chan struct{}), marks: make(chan struct{}, 1)}
	tm.services = append(tm.services, s)
	conn, err := amqp.Dial(fmt.Sprintf("amqp://%s:guest@%s/%s", user, side.amqp[len(tm.services)%len(side.amqp)], tm.vhost))
	if err == nil {
		s.conn = conn
		s.ch, err = conn.Channel()
	}
	if err != nil {
		s.fail(err)
		return s
	}
	closed, cancelled := s.ch.NotifyClose(make(chan *amqp.Error, 1)), s.ch.NotifyCancel(make(chan string, 4))
	go func() {
		if _, is := <-cancelled; is {
			s.fail(errors.New("the broker has cancelled its consumer"))
		}
		if err := <-closed; err != nil {
			s.fail(err)
		}
	}()
	s.do(func() error { return errors.Join(s.ch.Confirm(false), s.ch.Qos(10, 0, false)) })
	return s
}

func (s *service) fail(err error) {
	s.failure.Do(func() {
		if s.note("the error " + err.Error() + " " + s.side.name); s.team.operator == nil {
			s.team.t.Errorf("on the old broker alone, the %s of %s has the error %v", s.name, s.team, err)
		}
	})
}

// tolerate keeps the service's errors from becoming facts.
func (s *service) tolerate() { s.failure.Do(func() {}) }

func (s *service) do(call func() error) {
	if s.ch == nil {
		return
	}
	if err := call(); err != nil && !errors.Is(err, amqp.ErrClosed) { // NotifyClose tells why
		s.fail(err)
	}
}

func (s *service) note(what string) { s.team.note(s.name, what) }

// stop lets the service finish what it has been sent, so that it causes no repeats.
func (s *service) stop() {
	if s == nil || s.conn == nil {
		return
	}
	close(s.stopping)
	for _, tag := range s.tags {
		s.do(func() error { return s.ch.Cancel(tag, false) })
	}
	s.running.Wait()
	s.do(func() error { return s.ch.Close() })
	s.conn.CloseDeadline(time.Now().Add(roundPatience)) // the broker may have closed it
	s.conn = nil
}

// lifetime says when a queue or an exchange goes.
type lifetime string

const (
	durable    lifetime = "durable"
	transient  lifetime = "transient"
	autoDelete lifetime = "auto-delete"
	exclusive  lifetime = "exclusive"
)

func (s *service) queue(name string, l lifetime, arguments amqp.Table) string {
	if l == exclusive {
		s.isPrivate = true
	}
	s.do(func() error {
		q, err := s.ch.QueueDeclare(name, l == durable, l == autoDelete || l == exclusive, l == exclusive, false, arguments)
		name = q.Name
		return err
	})
	return name
}

func (s *service) exchange(name, kind string, l lifetime, arguments amqp.Table) {
	s.do(func() error {
		return s.ch.ExchangeDeclare(name, kind, l == durable, l == autoDelete, false, false, arguments)
	})
}

func (s *service) bind(queue, exchange, key string, arguments amqp.Table) {
	s.do(func() error { return s.ch.QueueBind(queue, key, exchange, false, arguments) })
}

func (s *service) deleteQueue(name string) {
	s.do(func() error {
		_, err := s.ch.QueueDelete(name, false, false, false)
		return err
	})
}

// offer reports whether the broker has taken the message. Its AppId tells the reader the exchange.
func (s *service) offer(exchange, key string, m amqp.Publishing) (isTaken bool) {
	m.AppId = exchange
	s.do(func() error {
		confirm, err := s.ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		isTaken, err = confirm.WaitContext(ctx)
		return err
	})
	return isTaken
}

func (s *service) publish(exchange, key string, m amqp.Publishing) {
	switch tm := s.team; {
	case s.offer(exchange, key, m):
	case tm.operator == nil && tm.isTemporary: // RabbitMQ alone has this race too, at other moments
	case s.side == tm.old && tm.isTemporary: // the message must arrive all the same
		tm.tally.count(lateDeletion)
	default:
		s.note("a refusal of " + m.MessageId)
	}
}

const (
	directReply = "amq.rabbitmq.reply-to"
	markType    = "mark"
	pollPause   = 250 * time.Millisecond
)

// consume acknowledges a message if handle returns true, and else rejects it.
func (s *service) consume(queue string, arguments amqp.Table, handle func(amqp.Delivery) bool) {
	s.do(func() error {
		tag := fmt.Sprint("consumer", len(s.tags))
		deliveries, err := s.ch.Consume(queue, tag, queue == directReply, false, false, false, arguments)
		if err != nil {
			return err
		}
		s.tags = append(s.tags, tag)
		s.running.Go(func() {
			for d := range deliveries {
				if queue == directReply {
					handle(d)
				} else {
					s.settle(d, handle)
				}
			}
		})
		return nil
	})
}

func (s *service) settle(d amqp.Delivery, handle func(amqp.Delivery) bool) {
	if d.Type == markType {
		s.marks <- struct{}{}
	} else if !handle(d) {
		s.do(func() error { return d.Reject(false) })
		return
	}
	s.do(func() error { return d.Ack(false) })
}

// repeat calls a function some times a second until the service stops.
func (s *service) repeat(call func()) {
	s.running.Go(func() {
		for {
			call()
			select {
			case <-s.stopping:
				return
			case <-time.After(pollPause):
			}
		}
	})
}

// poll is consume by basic.get. It has its own channel, because the client would send a get between
// the frames of a publish.
func (s *service) poll(queue string, handle func(amqp.Delivery) bool) {
	var ch *amqp.Channel
	s.do(func() (err error) {
		ch, err = s.conn.Channel()
		return err
	})
	s.repeat(func() {
		s.do(func() error {
			for ch != nil {
				d, has, err := ch.Get(queue, false)
				if !has {
					return err
				}
				s.settle(d, handle)
			}
			return nil
		})
	})
}

// flush waits until the service has handled all that its queue has got. Only one broker keeps that
// order. The move needs no flush, because it knows from the first play what must come.
func (s *service) flush(queue string) {
	if s.team.operator != nil {
		return
	}
	sender := s.team.connect("mark", "guest", s.side)
	defer sender.stop()
	sender.publish("", queue, amqp.Publishing{Type: markType})
	select {
	case <-s.marks:
	case <-time.After(patience):
		s.fail(errors.New("the mark has not come"))
	}
}

// see notes a message by its id.
func (s *service) see(d amqp.Delivery) bool {
	s.note(d.MessageId)
	return true
}

// inspect is see, and also notes all that an application can read of the message.
func (s *service) inspect(d amqp.Delivery) bool {
	exchange, headers := d.Exchange, maps.Clone(d.Headers)
	if s.team.operator != nil && s.side == s.team.old && exchange != d.AppId && (exchange == "" || strings.HasPrefix(exchange, "polylog.to.")) {
		exchange = d.AppId
		delete(headers, "x-polylog-exchange")
		s.team.tally.count(otherExchange)
	}
	if s.isPrivate { // at RabbitMQ the command reaches it by the default exchange, which would obey CC
		delete(headers, "CC")
	}
	delete(headers, "x-delivery-count") // it depends on the moment at which a worker has stopped
	delete(headers, "x-acquired-count")
	s.note(fmt.Sprintf("%s from '%s' with key '%s', %s, %s", d.MessageId, exchange, d.RoutingKey, spell(headers),
		spell([]any{d.ContentType, d.DeliveryMode, d.Priority, d.CorrelationId, d.Expiration, d.Timestamp, d.UserId != "", len(d.Body)})))
	return s.see(d)
}

// spell writes a field's value with its type.
func spell(value any) string {
	var parts []string
	switch v := value.(type) {
	case amqp.Table:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, key+"="+spell(v[key]))
		}
		return "{" + strings.Join(parts, " ") + "}"
	case []any:
		for _, item := range v {
			parts = append(parts, spell(item))
		}
		return "[" + strings.Join(parts, " ") + "]"
	case time.Time:
		return fmt.Sprintf("time(%d)", v.Unix())
	}
	return fmt.Sprintf("%T(%v)", value, value)
}
