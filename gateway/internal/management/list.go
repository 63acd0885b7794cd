package management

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

	"github.com/polylog-broker/polylog/viewlayer/access"
)

const (
	pageSizeDefault = 100
	pageSizeMax     = 500
	columnsMax      = 100
)

// item is a member of a list. It is described only when it is sent or sorted, so a page of a long
// list is cheap, and a whole list is never in memory as JSON.
type item struct {
	vhost, name string
	describe    func() (object, error)
}

// list is an answer that takes the parameters columns, sort, sort_reverse and page.
type list []item

// listOf makes a list of values that are described without an error.
func listOf[T any](values []T, describe func(T) object) (l list) {
	for _, v := range values {
		o := describe(v)
		vhost, _ := o["vhost"].(string)
		name, _ := o["name"].(string)
		l = append(l, item{vhost, name, func() (object, error) { return o, nil }})
	}
	return l
}

// indexed is a list that may be too long for an item each. Its functions get an index of the list.
// The shortcuts quick, aliases and prepare may be nil.
type indexed struct {
	count    int
	name     func(int) (vhost, name string)
	describe func(int) (object, error)
	// quick has the fields that are cheaper to find than a whole description, for sorting.
	quick map[string]func(int) any
	// aliases are further fields of quick in which the parameter name is looked for.
	aliases []string
	// prepare is told which items are described next.
	prepare func([]row)
}

// row is an item with the key that it is sorted by. Nodes exchange rows as JSON.
type row struct {
	Vhost, Name string
	Number      float64         `json:",omitzero"`
	Text        string          `json:",omitzero"`
	JSON        json.RawMessage // the description, once it is encoded

	index int // in its list
}

// selection is the first rows of a list after filtering and sorting, up to the end of the page.
type selection struct {
	Rows            []row
	Total, Filtered int
	Refusal         string `json:",omitzero"` // why a node has sent no rows

	columns  columns
	describe func(index int) (object, error)
}

// paging is the parameters page and page_size. The page is 0 if the whole list is asked for.
type paging struct{ page, size int }

func (c *call) paging() (p paging, err error) {
	if c.query.Get("page") == "" {
		return p, nil
	}
	if p.page, err = strconv.Atoi(c.query.Get("page")); err != nil || p.page < 1 {
		return p, badRequest("page must be a number from 1")
	}
	p.size, err = strconv.Atoi(cmp.Or(c.query.Get("page_size"), strconv.Itoa(pageSizeDefault)))
	if err != nil || p.size < 1 || p.size > pageSizeMax {
		return p, badRequest("page_size must be a number from 1 to %d", pageSizeMax)
	}
	return p, nil
}

// end returns how many rows are needed.
func (p paging) end() int {
	if p.page == 0 || p.page > math.MaxInt32/pageSizeMax {
		return math.MaxInt32
	}
	return p.page * p.size
}

func (c *call) sendList(w http.ResponseWriter, l indexed) error {
	s, err := c.selectRows(l)
	if err != nil {
		return err
	}
	if p, _ := c.paging(); l.prepare != nil { // selectRows has checked the parameters
		l.prepare(s.page(p))
	}
	return c.sendSelection(w, s)
}

// selectRows applies the parameters name, use_regex, sort, sort_reverse and page. It never sorts more
// than twice the rows that are needed, so an early page of a long list takes one pass.
func (c *call) selectRows(l indexed) (selection, error) {
	s := selection{Total: l.count, columns: c.columns(), describe: l.describe}
	p, err := c.paging()
	if err != nil {
		return s, err
	}
	matches, err := c.nameFilter(l, p)
	if err != nil {
		return s, err
	}
	key, order, end := c.sortKey(l), c.order(), p.end()
	var r row // one for all, because key makes it escape
	isCut := false
	for i := range l.count {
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

func (l list) indexed() indexed {
	return indexed{
		count: len(l), name: func(i int) (string, string) { return l[i].vhost, l[i].name },
		describe: func(i int) (object, error) { return l[i].describe() },
	}
}

func (l *indexed) row(i int) row {
	vhost, name := l.name(i)
	return row{Vhost: vhost, Name: name, index: i}
}

// nameFilter reads the parameters name and use_regex. Like RabbitMQ, it ignores letter case, and
// filters only a list with pages.
func (c *call) nameFilter(l indexed, p paging) (func(int) bool, error) {
	pattern := c.query.Get("name")
	if pattern == "" || p.page == 0 {
		return func(int) bool { return true }, nil
	}
	lower := strings.ToLower(pattern)
	matches := func(text string) bool { return strings.Contains(strings.ToLower(text), lower) }
	if c.query.Get("use_regex") == "true" {
		re, err := access.CompileFilter("(?i)" + pattern)
		if err != nil {
			return nil, badRequest("the parameter name: %v", err)
		}
		matches = re.MatchString
	}
	return func(i int) bool {
		_, name := l.name(i)
		return matches(name) || slices.ContainsFunc(l.aliases, func(field string) bool {
			text, _ := l.quick[field](i).(string)
			return matches(text)
		})
	}, nil
}

// sortKey returns the function that gives a row the value of the field that the parameter sort names.
func (c *call) sortKey(l indexed) func(*row) error {
	field := c.query.Get("sort")
	switch quick := l.quick[field]; {
	case field == "" || field == "vhost":
		return func(*row) error { return nil }
	case field == "name":
		return func(r *row) error { r.Text = r.Name; return nil }
	case quick != nil:
		return func(r *row) error { r.setKey(quick(r.index)); return nil }
	case l.prepare != nil:
		all := make([]row, l.count)
		for i := range all {
			all[i] = l.row(i)
		}
		l.prepare(all)
	}
	path := strings.Split(field, ".")
	return func(r *row) error {
		o, err := l.describe(r.index)
		if r.setKey(valueAt(o, path)); isGone(err) {
			return nil
		}
		return err
	}
}

func (r *row) setKey(value any) {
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

// order compares rows by their keys, and then by vhost and name.
func (c *call) order() func(a, b row) int {
	sign := 1
	if c.query.Get("sort_reverse") == "true" {
		sign = -1
	}
	return func(a, b row) int {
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

// page returns the rows that are sent.
func (s selection) page(p paging) []row {
	end := p.end()
	if p.page == 0 {
		return s.Rows
	}
	return s.Rows[min(end-p.size, len(s.Rows)):min(end, len(s.Rows))]
}

// value returns what is sent for a row.
func (s selection) value(r row) (any, error) {
	if r.JSON != nil {
		return r.JSON, nil
	}
	o, err := s.describe(r.index)
	return s.columns.of(o), err
}

// values describes rows, and leaves out those whose object has been deleted meanwhile.
func (s selection) values(rows []row) ([]any, error) {
	all := []any{}
	for _, r := range rows {
		if v, err := s.value(r); err == nil {
			all = append(all, v)
		} else if !isGone(err) {
			return nil, err
		}
	}
	return all, nil
}

func (c *call) sendSelection(w http.ResponseWriter, s selection) error {
	p, err := c.paging()
	if err != nil {
		return err
	}
	if p.page > 0 {
		return s.sendPage(w, p)
	}
	e, separator := beginJSON(w, http.StatusOK), ""
	io.WriteString(w, "[") // the encoder reports that the client is gone
	for _, r := range s.Rows {
		v, err := s.value(r)
		if isGone(err) {
			continue
		}
		if err == nil {
			io.WriteString(w, separator)
			separator, err = ",", e.Encode(v)
		}
		if err != nil {
			panic(http.ErrAbortHandler) // the client must not see a regular end
		}
	}
	io.WriteString(w, "]\n") // the client is gone
	return nil
}

func (s selection) sendPage(w http.ResponseWriter, p paging) error {
	pages := (s.Filtered + p.size - 1) / p.size
	if p.page > max(pages, 1) {
		return badRequest("page_out_of_range")
	}
	items, err := s.values(s.page(p))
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

// columns are the paths of the fields that a client has asked for. Without any, it gets all fields.
type columns [][]string

func (c *call) columns() (cs columns) {
	for column := range strings.SplitSeq(c.query.Get("columns"), ",") {
		if column != "" && len(cs) < columnsMax {
			cs = append(cs, strings.Split(column, "."))
		}
	}
	return cs
}

func (cs columns) of(o object) object {
	if len(cs) == 0 {
		return o
	}
	selected := object{}
	for _, path := range cs {
		if v := valueAt(o, path); v != nil {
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
