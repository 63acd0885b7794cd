package avro

import (
	"encoding/json"
	"math"
	"slices"
	"strings"

	"github.com/twmb/avro"

	"github.com/polylog-broker/polylog/viewlayer/internal/format"
)

// tolerance lets the library parse the flawed schemas that Confluent's registry accepts. None of
// the flaws affects the encoding, and records that name such a schema must stay readable.
type tolerance struct {
	degree     degree
	named      namedTypes      // nil at the degree "common"
	namespaces map[string]bool // the parts of all namespaces, which Java does not check
	hasChanged bool
	steps      int // steps used by holds
}

// degree says how much of a schema is corrected. A schema gets the lowest degree with which it
// parses.
type degree int

const (
	common     degree = iota // defaults of the wrong kind, malformed decimals and namespaces
	thorough                 // wrong defaults, decimals that are too long, aliases that repeat a name
	noDefaults               // all defaults, if one is wrong in a way that holds does not know
	laxNames                 // as thorough, and names and symbols have any characters
)

// checkName is the library's check of each part of a name.
func (t *tolerance) checkName(name string) error {
	if name != "" && (t.namespaces[name] || t.degree == laxNames) {
		return nil
	}
	return avro.JavaNaming(name)
}

func (t *tolerance) mend(text string) string {
	document, _, wrong := format.DecodeJSON([]byte(text))
	if wrong != nil {
		return text
	}
	t.hasChanged = false
	if t.degree > common {
		eachObject(document, "", t.mendThoroughly)
	}
	t.visit(document)
	if !t.hasChanged {
		return text
	}
	return format.SortedJSON(document)
}

// visit corrects a type or a field, or a list of them.
func (t *tolerance) visit(value any) {
	list, _ := value.([]any)
	for _, item := range list {
		t.visit(item)
	}
	object, isObject := value.(map[string]any)
	if !isObject {
		return
	}
	name, _ := object["name"].(string)
	namespace, isText := object["namespace"].(string)
	for part := range strings.SplitSeq(namespace+"."+name[:max(strings.LastIndexByte(name, '.'), 0)], ".") {
		t.namespaces[part] = true
	}
	if !isText {
		t.setAside(object, "namespace")
	}
	if object["logicalType"] == "decimal" && !isDecimal(object) {
		t.setAside(object, "logicalType", "precision", "scale")
	}
	fields, _ := object["fields"].([]any)
	for _, field := range fields {
		field, _ := field.(map[string]any)
		if value, has := field["default"]; has && !mayHold(field["type"], value) {
			t.setAside(field, "default")
		}
		if order, _ := field["order"].(string); order != strings.ToLower(order) {
			field["order"], t.hasChanged = strings.ToLower(order), true
		}
	}
	t.visit([]any{object["type"], fields, object["items"], object["values"]})
}

// setAside renames attributes, so that they have no effect but still distinguish two schemas.
func (t *tolerance) setAside(object map[string]any, keys ...string) {
	for _, key := range keys {
		if value, has := object[key]; has {
			object["ignored."+key], t.hasChanged = value, true
			delete(object, key)
		}
	}
}

// precisionMax is the library's limit on the digits of a decimal.
const precisionMax = 1 << 16

// mendThoroughly corrects one type, whose fields have the namespace.
func (t *tolerance) mendThoroughly(object map[string]any, namespace string) {
	t.mendDecimal(object, object)
	if symbols, isEnum := object["symbols"].([]any); isEnum && !hasText(symbols, object["default"]) {
		t.setAside(object, "default")
	}
	fields, taken := fieldsOf(object), map[string]bool{}
	for _, field := range fields {
		name, _ := field["name"].(string)
		taken[name] = true
	}
	for _, field := range fields {
		if value, has := field["default"]; has && (t.degree == noDefaults || !t.holds(field["type"], namespace, value, 0)) {
			t.setAside(field, "default")
		}
		of, _ := field["type"].(map[string]any)
		t.mendDecimal(field, of)
		aliases, _ := field["aliases"].([]any)
		free := slices.DeleteFunc(slices.Clone(aliases), func(alias any) bool {
			name, _ := alias.(string)
			isTaken := taken[name]
			taken[name] = true
			return isTaken
		})
		if len(free) < len(aliases) {
			t.setAside(field, "aliases")
			field["aliases"] = free
		}
	}
}

// mendDecimal disables a decimal that has more digits than its type can hold.
func (t *tolerance) mendDecimal(object, of map[string]any) {
	most := int64(precisionMax)
	if of["type"] == "fixed" {
		most = min(most, int64(float64(8*min(whole(of["size"]), precisionMax)-1)*math.Log10(2)))
	}
	if object["logicalType"] == "decimal" && whole(object["precision"]) > most {
		t.setAside(object, "logicalType", "precision", "scale")
	}
}

// whole returns -1 for a value that is not an integer.
func whole(value any) int64 {
	text, _ := value.(json.Number)
	if n, err := text.Int64(); err == nil {
		return n
	}
	return -1
}

func isDecimal(object map[string]any) bool {
	precision, scale := whole(object["precision"]), whole(object["scale"])
	return precision > 0 && (object["scale"] == nil || scale >= 0 && scale <= precision)
}

// mayHold reports whether a default is the kind of JSON value that a type needs.
func mayHold(of, value any) (ok bool) {
	switch of := of.(type) {
	case []any:
		return slices.ContainsFunc(of, func(branch any) bool { return mayHold(branch, value) })
	case map[string]any:
		return mayHold(of["type"], value)
	}
	_, isText := value.(string)
	_, isNumber := value.(json.Number)
	_, isObject := value.(map[string]any)
	switch of {
	case "null":
		return value == nil
	case "boolean":
		_, ok = value.(bool)
		return ok
	case "array":
		_, ok = value.([]any)
		return ok
	case "int", "long":
		return isNumber
	case "float", "double":
		return isNumber || isText // such as NaN
	case "string", "bytes", "fixed", "enum":
		return isText
	case "map", "record", "error":
		return isObject
	}
	return isText || isObject // a named type
}
