package httpcall

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Parameters reads a request's query and keeps the first error. It ignores no parameter, because a
// redrive that missed its count would move the whole queue. RabbitMQ's routes must ignore unknown
// parameters, so they read Query directly and do not call Finish.
type Parameters struct {
	Query  url.Values
	unread url.Values
	dryRun dryRun
	err    error
}

// ParametersOf returns the parameters of a request whose body has been read. isData means that the
// body is a file or a list, which is not searched for a dry-run flag.
func ParametersOf(r *http.Request, body []byte, isData bool) *Parameters {
	values, err := url.ParseQuery(r.URL.RawQuery)
	p := &Parameters{Query: values, unread: maps.Clone(values), err: err}
	p.dryRun.search(r, body, isData)
	if r.ContentLength != 0 {
		p.err = errors.New("parameters belong in the URL, and the body must be empty")
	}
	return p
}

func (p *Parameters) Add(name, value string) {
	if p.unread.Has(name) {
		p.Refuse(name, "is already specified in the path")
	}
	p.unread.Set(name, value)
}

// Has reports whether a parameter is present. Call it before reading the parameter.
func (p *Parameters) Has(name string) bool { return p.unread.Has(name) }

// Choice returns a parameter that must be one of some words, or "" if it is absent.
func (p *Parameters) Choice(name string, words ...string) string {
	word := p.Text(name)
	if word != "" && !slices.Contains(words, word) {
		p.Refuse(name, "must be one of "+strings.Join(words, ", "))
	}
	return word
}

// Refuse records why a parameter is invalid.
func (p *Parameters) Refuse(name, why string) {
	if p.err == nil {
		p.err = fmt.Errorf("'%s' %s", name, why)
	}
}

// Require refuses the request if it lacks the parameter. Call it before reading the parameter.
func (p *Parameters) Require(name string) {
	if !p.unread.Has(name) {
		p.Refuse(name, "is missing")
	}
}

// Text returns a parameter's value, or "" if it is absent.
func (p *Parameters) Text(name string) string {
	values := p.List(name)
	if len(values) == 0 {
		return ""
	}
	if len(values) > 1 || values[0] == "" {
		p.Refuse(name, "must have one value")
	}
	return values[0]
}

// MaybeEmpty is like Text, but allows an empty value.
func (p *Parameters) MaybeEmpty(name string) string {
	values := p.List(name)
	if len(values) > 1 {
		p.Refuse(name, "must have one value")
	}
	return cmp.Or(values...)
}

// Required is like Text, but requires the parameter.
func (p *Parameters) Required(name string) string {
	p.Require(name)
	return p.Text(name)
}

// List returns all values of a parameter that may be repeated.
func (p *Parameters) List(name string) []string {
	values := p.unread[name]
	p.unread.Del(name)
	return values
}

// Number returns an integer parameter and checks its bounds. If the parameter is missing, it
// returns absent.
func (p *Parameters) Number(name string, least, most, absent int64) int64 {
	text := p.Text(name)
	if text == "" {
		return absent
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < least || n > most {
		p.Refuse(name, fmt.Sprintf("must be an integer from %d to %d", least, most))
	}
	return n
}

// Vhost returns the parameter "vhost", or the default vhost.
func (p *Parameters) Vhost() string { return cmp.Or(p.Text("vhost"), topic.DefaultNamespace) }

// Finish returns an error for the first parameter that was invalid, or that was never read.
func (p *Parameters) Finish() error {
	for _, name := range slices.Sorted(maps.Keys(p.unread)) {
		p.Refuse(name, "is not a parameter of this call")
	}
	return p.Err()
}

// Err returns an error for the first invalid parameter so far.
func (p *Parameters) Err() error {
	if p.err != nil {
		return refusal{http.StatusBadRequest, p.err}
	}
	return nil
}
