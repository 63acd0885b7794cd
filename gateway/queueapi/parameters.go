package queueapi

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"

	"github.com/polylog-broker/polylog/viewlayer/queue"
)

// parameters reads a request's query and keeps the first error. It ignores nothing, because a
// redrive whose count got lost would move the whole queue.
type parameters struct {
	unread url.Values
	err    error
}

func parametersOf(r *http.Request) *parameters {
	values, err := url.ParseQuery(r.URL.RawQuery)
	if r.ContentLength != 0 {
		err = errors.New("parameters belong in the URL, and the body must be empty")
	}
	return &parameters{values, err}
}

func (p *parameters) refuse(name, why string) {
	if p.err == nil {
		p.err = fmt.Errorf("'%s' %s", name, why)
	}
}

func (p *parameters) require(name string) {
	if !p.unread.Has(name) {
		p.refuse(name, "is missing")
	}
}

// text returns "" for a parameter that is absent.
func (p *parameters) text(name string) string {
	value := p.unread.Get(name)
	if n := len(p.unread[name]); n > 1 || n == 1 && value == "" {
		p.refuse(name, "must have one value")
	}
	p.unread.Del(name)
	return value
}

func (p *parameters) number(name string, least, most, absent int64) int64 {
	text := p.text(name)
	if text == "" {
		return absent
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < least || n > most {
		p.refuse(name, fmt.Sprintf("must be an integer from %d to %d", least, most))
	}
	return n
}

func (p *parameters) position() queue.Position {
	return queue.Position{
		Partition: int(p.number("partition", 0, math.MaxInt32, queue.AllPartitions)),
		Offset:    p.number("offset", 0, math.MaxInt64, 0),
	}
}

func (p *parameters) finish() error {
	for name := range p.unread {
		p.refuse(name, "is no parameter of this call")
	}
	return p.err
}
