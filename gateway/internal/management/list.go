package management

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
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

func (c *call) sendList(w http.ResponseWriter, l list) error {
	total := len(l)
	isPaged := c.query.Get("page") != ""
	var err error
	if isPaged {
		if l, err = c.filtered(l); err != nil {
			return err
		}
	}
	if err := c.sort(l); err != nil {
		return err
	}
	if isPaged {
		return c.sendPage(w, l, total)
	}
	e, columns, separator := beginJSON(w, http.StatusOK), c.columns(), ""
	io.WriteString(w, "[") //nolint:errcheck // the encoder reports that the client is gone
	for _, it := range l {
		o, err := it.describe()
		if isGone(err) {
			continue
		}
		if err == nil {
			io.WriteString(w, separator) //nolint:errcheck // as above
			separator, err = ",", e.Encode(columns.of(o))
		}
		if err != nil {
			panic(http.ErrAbortHandler) // the client must not see a regular end
		}
	}
	io.WriteString(w, "]\n") //nolint:errcheck // the client is gone
	return nil
}

// filtered applies the parameters name and use_regex. Like RabbitMQ, it ignores letter case.
func (c *call) filtered(l list) (list, error) {
	pattern := c.query.Get("name")
	if pattern == "" {
		return l, nil
	}
	if c.query.Get("use_regex") != "true" {
		pattern = regexp.QuoteMeta(pattern)
	}
	re, err := regexp.Compile("(?i)" + pattern)
	if err != nil {
		return nil, badRequest("the parameter name: %v", err)
	}
	return slices.DeleteFunc(l, func(it item) bool { return !re.MatchString(it.name) }), nil
}

func (c *call) sendPage(w http.ResponseWriter, l list, total int) error {
	page, err := strconv.Atoi(c.query.Get("page"))
	if err != nil || page < 1 {
		return badRequest("page must be a number from 1")
	}
	size, err := strconv.Atoi(cmp.Or(c.query.Get("page_size"), strconv.Itoa(pageSizeDefault)))
	if err != nil || size < 1 || size > pageSizeMax {
		return badRequest("page_size must be a number from 1 to %d", pageSizeMax)
	}
	pages := (len(l) + size - 1) / size
	if page > max(pages, 1) {
		return badRequest("page_out_of_range")
	}
	items, columns := []object{}, c.columns()
	for _, it := range l[(page-1)*size : min(page*size, len(l))] {
		if o, err := it.describe(); err == nil {
			items = append(items, columns.of(o))
		} else if !isGone(err) {
			return err
		}
	}
	writeJSON(w, http.StatusOK, object{
		"items": items, "page": page, "page_size": size, "page_count": pages,
		"item_count": len(items), "filtered_count": len(l), "total_count": total,
	})
	return nil
}

// sort orders a list by the field that the parameter sort names, and then by vhost and name.
func (c *call) sort(l list) error {
	slices.SortStableFunc(l, func(a, b item) int {
		return cmp.Or(cmp.Compare(a.vhost, b.vhost), cmp.Compare(a.name, b.name))
	})
	if field := c.query.Get("sort"); field != "" && field != "vhost" {
		if err := sortBy(l, strings.Split(field, ".")); err != nil {
			return err
		}
	}
	if c.query.Get("sort_reverse") == "true" {
		slices.Reverse(l)
	}
	return nil
}

func sortBy(l list, path []string) error {
	type keyed struct {
		item
		number float64
		text   string
	}
	all := make([]keyed, len(l))
	for i, it := range l {
		if all[i] = (keyed{item: it, text: it.name}); path[0] == "name" {
			continue
		}
		o, err := it.describe()
		if err != nil && !isGone(err) {
			return err
		}
		switch v := valueAt(o, path).(type) {
		case int:
			all[i].number = float64(v)
		case int64:
			all[i].number = float64(v)
		case float64:
			all[i].number = v
		case string, bool:
			all[i].text = fmt.Sprint(v)
		}
	}
	slices.SortStableFunc(all, func(a, b keyed) int {
		return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.text, b.text))
	})
	for i := range all {
		l[i] = all[i].item
	}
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
