package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/viewlayer/access"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

const (
	pageSizeDefault = 100
	PageSizeMax     = 500
	columnsMax      = 100
)

// Item is an element of a list. Its JSON is built only when it is sent or sorted, so a page of a
// long list is cheap, and a whole list is never in memory as JSON.
type Item struct {
	Vhost, Name string
	Describe    func() (object, error)
}

// List is a response that supports the parameters columns, sort, sort_reverse and page.
type List []Item

// ListOf returns a list of values whose descriptions cannot fail.
func ListOf[T any](values []T, describe func(T) object) (l List) {
	for _, v := range values {
		o := describe(v)
		vhost, _ := o["vhost"].(string)
		name, _ := o["name"].(string)
		l = append(l, Item{vhost, name, func() (object, error) { return o, nil }})
	}
	return l
}

// Indexed is a list that may be too long to allocate an Item per element. Its functions take an
// index into the list. Quick, Aliases and Prepare may be nil.
type Indexed struct {
	Count    int
	Name     func(int) (vhost, name string)
	Describe func(int) (object, error)
	// Quick returns the fields that are cheaper to compute than a whole description, for sorting.
	Quick map[string]func(int) any
	// Aliases lists further fields of Quick that the parameter "name" is matched against.
	Aliases []string
	// Prepare is called with the items that will be described next.
	Prepare func([]Row)
}

// Row is an item with its sort key. Nodes exchange rows as JSON.
type Row struct {
	Vhost, Name string
	Number      float64         `json:",omitzero"`
	Text        string          `json:",omitzero"`
	JSON        json.RawMessage // the description, once it is encoded

	index int // index in the row's list
}

// Selection holds the first rows of a list after filtering and sorting, up to the end of the page.
type Selection struct {
	Rows            []Row
	Total, Filtered int
	Refusal         string `json:",omitzero"` // why a node has sent no rows

	columns  columns
	describe func(index int) (object, error)
}

// paging holds the parameters page and page_size. The page is 0 if the whole list is requested.
type paging struct{ page, size int }

func (c *Call) paging() (p paging, err error) {
	if c.Query.Get("page") == "" {
		return p, nil
	}
	if p.page, err = strconv.Atoi(c.Query.Get("page")); err != nil || p.page < 1 {
		return p, BadRequest("page must be a number from 1")
	}
	p.size, err = strconv.Atoi(cmp.Or(c.Query.Get("page_size"), strconv.Itoa(pageSizeDefault)))
	if err != nil || p.size < 1 || p.size > PageSizeMax {
		return p, BadRequest("page_size must be a number from 1 to %d", PageSizeMax)
	}
	return p, nil
}

// end returns how many rows are needed.
func (p paging) end() int {
	if p.page == 0 || p.page > math.MaxInt32/PageSizeMax {
		return math.MaxInt32
	}
	return p.page * p.size
}

func (c *Call) sendList(w http.ResponseWriter, l Indexed) error {
	s, err := c.SelectRows(l)
	if err != nil {
		return err
	}
	if p, _ := c.paging(); l.Prepare != nil { // selectRows has checked the parameters
		l.Prepare(s.page(p))
	}
	return c.sendSelection(w, s)
}

// SelectRows applies the parameters name, use_regex, sort, sort_reverse and page. It never sorts
// more than twice the rows that are needed, so an early page of a long list takes one pass.
func (c *Call) SelectRows(l Indexed) (Selection, error) {
	s := Selection{Total: l.Count, columns: c.Columns(), describe: l.Describe}
	p, err := c.paging()
	if err != nil {
		return s, err
	}
	matches, err := c.nameFilter(l, p)
	if err != nil {
		return s, err
	}
	key, order, end := c.sortKey(l), c.Order(), p.end()
	var r Row // reuse one variable, because key makes it escape to the heap
	isCut := false
	for i := range l.Count {
		if !matches(i) {
			continue
		}
		s.Filtered++
		r = l.row(i)
		if err := key(&r); err != nil {
			return s, err
		}
		if isCut && order(r, s.Rows[end-1]) > 0 {
			continue
		}
		if s.Rows = append(s.Rows, r); len(s.Rows)/2 >= end {
			slices.SortFunc(s.Rows, order)
			s.Rows, isCut = s.Rows[:end], true
		}
	}
	slices.SortFunc(s.Rows, order)
	s.Rows = s.Rows[:min(end, len(s.Rows))]
	return s, nil
}

func (l List) Indexed() Indexed {
	return Indexed{
		Count: len(l), Name: func(i int) (string, string) { return l[i].Vhost, l[i].Name },
		Describe: func(i int) (object, error) { return l[i].Describe() },
	}
}

func (l *Indexed) row(i int) Row {
	vhost, name := l.Name(i)
	return Row{Vhost: vhost, Name: name, index: i}
}

// nameFilter reads the parameters name and use_regex. Like RabbitMQ, it ignores letter case, and
// filters only a list with pages.
func (c *Call) nameFilter(l Indexed, p paging) (func(int) bool, error) {
	pattern := c.Query.Get("name")
	if pattern == "" || p.page == 0 {
		return func(int) bool { return true }, nil
	}
	lower := strings.ToLower(pattern)
	matches := func(text string) bool { return strings.Contains(strings.ToLower(text), lower) }
	if c.Query.Get("use_regex") == "true" {
		re, err := access.CompileFilter("(?i)" + pattern)
		if err != nil {
			return nil, BadRequest("the parameter name: %v", err)
		}
		matches = re.MatchString
	}
	return func(i int) bool {
		_, name := l.Name(i)
		return matches(name) || slices.ContainsFunc(l.Aliases, func(field string) bool {
			text, _ := l.Quick[field](i).(string)
			return matches(text)
		})
	}, nil
}

// sortKey returns a function that sets a row's sort key, from the field that "sort" names.
func (c *Call) sortKey(l Indexed) func(*Row) error {
	field := c.Query.Get("sort")
	switch quick := l.Quick[field]; {
	case field == "" || field == "vhost":
		return func(*Row) error { return nil }
	case field == "name":
		return func(r *Row) error { r.Text = r.Name; return nil }
	case quick != nil:
		return func(r *Row) error { r.setKey(quick(r.index)); return nil }
	case l.Prepare != nil:
		all := make([]Row, l.Count)
		for i := range all {
			all[i] = l.row(i)
		}
		l.Prepare(all)
	}
	path := strings.Split(field, ".")
	return func(r *Row) error {
		o, err := l.Describe(r.index)
		r.setKey(valueAt(o, path))
		if IsGone(err) {
			return nil
		}
		return err
	}
}

func (r *Row) setKey(value any) {
	switch v := value.(type) {
	case int:
		r.Number = float64(v)
	case int64:
		r.Number = float64(v)
	case float64:
		r.Number = v
	case string:
		r.Text = v
	case bool:
		r.Text = fmt.Sprint(v)
	}
}

// Order compares rows by their keys, and then by vhost and name.
func (c *Call) Order() func(a, b Row) int {
	sign := 1
	if c.Query.Get("sort_reverse") == "true" {
		sign = -1
	}
	return func(a, b Row) int {
		d := cmp.Compare(a.Number, b.Number)
		if d == 0 {
			d = strings.Compare(a.Text, b.Text)
		}
		if d == 0 {
			d = cmp.Or(strings.Compare(a.Vhost, b.Vhost), strings.Compare(a.Name, b.Name), a.index-b.index)
		}
		return sign * d
	}
}

func (s Selection) page(p paging) []Row {
	end := p.end()
	if p.page == 0 {
		return s.Rows
	}
	return s.Rows[min(end-p.size, len(s.Rows)):min(end, len(s.Rows))]
}

func (s Selection) Value(r Row) (any, error) {
	if r.JSON != nil {
		return r.JSON, nil
	}
	o, err := s.describe(r.index)
	return s.columns.of(o), err
}

// Values describes rows, and leaves out those whose object has been deleted meanwhile.
func (s Selection) Values(rows []Row) ([]any, error) {
	all := []any{}
	for _, r := range rows {
		if v, err := s.Value(r); err == nil {
			all = append(all, v)
		} else if !IsGone(err) {
			return nil, err
		}
	}
	return all, nil
}

func (c *Call) sendSelection(w http.ResponseWriter, s Selection) error {
	p, err := c.paging()
	if err != nil {
		return err
	}
	if p.page > 0 {
		return s.sendPage(w, p)
	}
	e, separator := beginJSON(w, http.StatusOK), ""
	io.WriteString(w, "[") // the encoder reports that the client is gone
	for i, r := range s.Rows {
		if i%rowsPerDeadline == 0 && len(s.Rows) > rowsPerDeadline {
			extendDeadlines(w, listStall)
		}
		v, err := s.Value(r)
		if IsGone(err) {
			continue
		}
		if err == nil {
			io.WriteString(w, separator)
			separator, err = ",", e.Encode(v)
		}
		if err != nil {
			panic(http.ErrAbortHandler) // the client must not mistake this for a complete response
		}
	}
	io.WriteString(w, "]\n") // the server reports a failure to the client
	return nil
}

// A whole list may take any time, as long as each rowsPerDeadline rows are sent within listStall.
// One deadline for the request would cut a large list off on a busy node.
const (
	rowsPerDeadline = 256
	listStall       = 30 * time.Second
)

// extendDeadlines extends the write deadline. It also extends the read deadline, whose expiry would
// cancel the request's context.
func extendDeadlines(w http.ResponseWriter, by time.Duration) {
	until, control := time.Now().Add(by), http.NewResponseController(w)
	_, _ = control.SetReadDeadline(until), control.SetWriteDeadline(until) // a write reports a closed socket
}

func (s Selection) sendPage(w http.ResponseWriter, p paging) error {
	pages := (s.Filtered + p.size - 1) / p.size
	if p.page > max(pages, 1) {
		return BadRequest("page_out_of_range")
	}
	items, err := s.Values(s.page(p))
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, object{
		"items": items, "page": p.page, "page_size": p.size, "page_count": pages,
		"item_count": len(items), "filtered_count": s.Filtered, "total_count": s.Total,
	})
	return nil
}

// valueAt returns nil if the object has no such path.
func valueAt(o object, path []string) (v any) {
	for _, name := range path {
		v = o[name]
		o, _ = v.(object)
	}
	return v
}

// columns holds the paths of the fields that a client has requested. If it is empty, the client
// gets all fields.
type columns [][]string

func (c *Call) Columns() (cs columns) {
	for column := range strings.SplitSeq(c.Query.Get("columns"), ",") {
		if column != "" && len(cs) < columnsMax {
			cs = append(cs, strings.Split(column, "."))
		}
	}
	return cs
}

// Has reports whether the client gets a top-level field, or a part of it.
func (cs columns) Has(field string) bool {
	return len(cs) == 0 || slices.ContainsFunc(cs, func(path []string) bool { return path[0] == field })
}

func (cs columns) of(o object) object {
	if len(cs) == 0 {
		return o
	}
	selected := make(object, len(cs))
	for _, path := range cs {
		if v := valueAt(o, path); v != nil && len(path) == 1 {
			selected[path[0]] = v // avoids one copy of the object per column
		} else if v != nil {
			selected = withValue(selected, path, v)
		}
	}
	return selected
}

// withValue returns a copy of an object that has the value at the path.
func withValue(o object, path []string, v any) object {
	if len(path) > 1 {
		inner, _ := o[path[0]].(object)
		v = withValue(inner, path[1:], v)
	}
	changed := object{}
	maps.Copy(changed, o)
	changed[path[0]] = v
	return changed
}

func ListOfTopics(all []*topic.Topic, describe func(*topic.Topic) (object, error)) Indexed {
	return Indexed{
		Count: len(all), Name: func(i int) (string, string) { return all[i].Namespace, all[i].Name },
		Describe: func(i int) (object, error) { return describe(all[i]) },
	}
}
