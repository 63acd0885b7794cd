package selector

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
	"unique"
)

// Dialect is the syntax of a selector.
type Dialect uint8

const (
	// JMS is the syntax of Jakarta Messaging 3.1, section 3.8.1. A name may be in double quotes.
	JMS Dialect = iota
	// SQL is the syntax of AMQP Filter Expressions 1.0, section 6, to the extent that RabbitMQ 4.2
	// supports it.
	SQL
)

const (
	// LengthMax limits a selector's length in bytes, and therefore its number of operations.
	LengthMax = 8 << 10
	// depthMax limits the nesting of parentheses, NOTs and signs.
	depthMax = 100
	// nodeBytes is the approximate size of a node, including the pointer to it.
	nodeBytes = 128
)

// Selector is a parsed condition. The nil Selector selects every message.
type Selector struct {
	root node
	size int
}

// Size returns the selector's approximate memory use in bytes.
func (s *Selector) Size() int {
	if s == nil {
		return 0
	}
	return s.size
}

// Parse returns nil for a blank text, which means no selector in JMS. An error gives the position
// and the cause.
func Parse(text string, d Dialect) (*Selector, error) {
	if len(text) > LengthMax {
		return nil, fmt.Errorf("it has %d bytes, and at most %d are allowed", len(text), LengthMax)
	}
	if !utf8.ValidString(text) {
		return nil, errors.New("it is not UTF-8")
	}
	p := parser{text: text, dialect: d}
	p.advance()
	if p.token.kind == tokenEnd {
		return nil, p.err
	}
	root := p.or()
	if p.token.kind != tokenEnd {
		p.unexpected("an operator or the end")
	}
	p.require(root, kindBool)
	if p.err != nil {
		return nil, p.err
	}
	return &Selector{*root, 2*len(text) + p.nodes*nodeBytes}, nil
}

// parser is a recursive descent parser, with one method for each level of precedence. After an
// error it sees only the end of the text, so its methods need not check for one.
type parser struct {
	text    string
	dialect Dialect
	token   token
	end     int // the offset after the token
	err     error

	depth, nodes int
	passes       int // see passesMax
}

func (p *parser) fail(at int, format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf("at character %d: %s", utf8.RuneCountInString(p.text[:at])+1, fmt.Sprintf(format, args...))
	}
	p.token = token{at: len(p.text)}
}

func (p *parser) unexpected(wanted string) {
	if t := p.token; t.kind == tokenEnd {
		p.fail(t.at, "expected %s, but the text ends", wanted)
	} else {
		p.fail(t.at, "expected %s, but found %.40q", wanted, p.text[t.at:p.end])
	}
}

// take consumes the next token if it is the given symbol, and reports whether it was.
func (p *parser) take(symbol string) bool {
	if p.token.kind != tokenSymbol || p.token.text != symbol {
		return false
	}
	p.advance()
	return true
}

func (p *parser) expect(symbol string) {
	if !p.take(symbol) {
		p.unexpected(symbol)
	}
}

// operator consumes one of the given symbols, and returns its operation.
func (p *parser) operator(among map[string]operation) (op operation, found bool) {
	op, found = among[p.token.text]
	return op, found && p.take(p.token.text)
}

func (p *parser) node(op operation, at int, operands ...*node) *node {
	p.nodes++
	return &node{op: op, at: at, operands: operands}
}

func (p *parser) literal(v value, at int) *node {
	n := p.node(opLiteral, at)
	n.value = v
	return n
}

var kindNames = [...]string{kindBool: "a condition", kindInt: "a number", kindText: "a text"}

// yields returns the kind of a node's value, with kindInt for all numbers. It is kindUnknown if the
// kind depends on the message.
func (n *node) yields() kind {
	switch {
	case n.op == opProperty, n.op == opField:
		return kindUnknown
	case n.op >= opAdd, n.op == opLiteral && n.value.kind == kindFloat:
		return kindInt
	case n.op == opLiteral:
		return n.value.kind
	}
	return kindBool
}

// require rejects a node that can never have the required kind.
func (p *parser) require(n *node, wanted kind) {
	if has := n.yields(); has != kindUnknown && wanted != kindUnknown && has != wanted {
		p.fail(n.at, "expected %s, but found %s", kindNames[wanted], kindNames[has])
	}
}

func (p *parser) nested(parse func() *node) *node {
	if p.depth++; p.depth > depthMax {
		p.fail(p.token.at, "it nests more than %d deep", depthMax)
	}
	n := parse()
	p.depth--
	return n
}

func (p *parser) or() *node  { return p.junction("OR", opOr, p.and) }
func (p *parser) and() *node { return p.junction("AND", opAnd, p.not) }

func (p *parser) junction(keyword string, op operation, operand func() *node) *node {
	all := []*node{operand()}
	for p.take(keyword) {
		all = append(all, operand())
	}
	if len(all) == 1 {
		return all[0]
	}
	for _, n := range all {
		p.require(n, kindBool)
	}
	return p.node(op, all[0].at, all...)
}

func (p *parser) not() *node {
	at := p.token.at
	if !p.take("NOT") {
		return p.predicate()
	}
	n := p.nested(p.not)
	p.require(n, kindBool)
	return p.node(opNot, at, n)
}

var (
	comparisons = map[string]operation{
		"=": opEqual, "<>": opUnequal, "!=": opUnequal, "<": opLess, "<=": opAtMost, ">": opGreater, ">=": opAtLeast,
	}
	sums     = map[string]operation{"+": opAdd, "-": opSubtract}
	products = map[string]operation{"*": opMultiply, "/": opDivide, "%": opRemainder}
)

func (p *parser) predicate() (n *node) {
	left := p.sum()
	if op, found := p.operator(comparisons); found {
		return p.comparison(op, left, p.sum())
	}
	negated := p.take("NOT")
	switch {
	case !negated && p.take("IS"):
		negated = p.take("NOT")
		p.expect("NULL")
		n = p.node(opIsNull, left.at, left)
	case p.take("BETWEEN"):
		return p.between(left, negated)
	case p.take("IN"):
		n = p.in(left)
	case p.take("LIKE"):
		n = p.like(left)
	case negated:
		p.unexpected("BETWEEN, IN or LIKE")
		fallthrough
	default:
		return left
	}
	if negated {
		return p.node(opNot, n.at, n)
	}
	return n
}

func (p *parser) comparison(op operation, left, right *node) *node {
	p.pair(left, right)
	// This also prevents nesting BETWEEN in the left side of another BETWEEN, which evaluates that
	// side twice.
	if op != opEqual && op != opUnequal && (left.yields() == kindBool || right.yields() == kindBool) {
		p.fail(left.at, "boolean values can be compared only with = and <>")
	}
	n := p.node(op, left.at, left, right)
	n.isDirect, n.name, n.value = left.op == opProperty && right.op == opLiteral, left.name, right.value
	return n
}

func (p *parser) pair(left, right *node) {
	if left.op == opSubtract && right.yields() == kindText {
		p.fail(left.at, "a subtraction is compared with a string; a name with a hyphen must be quoted")
	}
	p.require(right, left.yields())
	if left.yields() == kindUnknown && right.yields() == kindUnknown {
		p.spend(1, left.at)
	}
	if left.op == opField && (left.field == fieldJMSMessageID || left.field == fieldJMSCorrelationID) {
		right.value.text = strings.TrimPrefix(right.value.text, plainIDPrefix)
	}
}

func (p *parser) between(left *node, negated bool) *node {
	low := p.sum()
	p.expect("AND")
	high := p.sum()
	if negated {
		return p.node(opOr, left.at, p.comparison(opLess, left, low), p.comparison(opGreater, left, high))
	}
	return p.node(opAnd, left.at, p.comparison(opAtLeast, left, low), p.comparison(opAtMost, left, high))
}

func (p *parser) in(left *node) *node {
	all := []*node{left}
	p.expect("(")
	for more := true; more; more = p.take(",") {
		all = append(all, p.sum())
		p.pair(left, all[len(all)-1])
	}
	p.expect(")")
	return p.node(opIn, left.at, all...)
}

func (p *parser) like(left *node) *node {
	p.require(left, kindText)
	n, at := p.node(opLike, left.at, left), p.token.at
	text, escape := p.textLiteral(), ""
	if p.take("ESCAPE") {
		if escape = p.textLiteral(); utf8.RuneCountInString(escape) != 1 {
			p.fail(at, "ESCAPE takes one character")
		}
	}
	var ok bool
	if n.pattern, ok = parsePattern(text, escape); !ok {
		p.fail(at, "the pattern ends with its escape character")
	}
	p.nodes += n.pattern.pieces()
	p.spend(n.pattern.passes(), at)
	return n
}

// spend counts scans of a message's strings against passesMax.
func (p *parser) spend(passes, at int) {
	if p.passes += passes; p.passes > passesMax {
		p.fail(at, "it is too complex: at most %d LIKE substrings (between two %%) and comparisons of "+
			"two fields are allowed; a substring with _ counts once per character", passesMax)
	}
}

func (p *parser) textLiteral() string {
	v := p.token.value
	if v.kind != kindText {
		p.unexpected("a quoted string")
	}
	p.advance()
	return v.text
}

func (p *parser) sum() *node     { return p.arithmetic(sums, p.product) }
func (p *parser) product() *node { return p.arithmetic(products, p.signed) }

func (p *parser) arithmetic(operators map[string]operation, operand func() *node) *node {
	for left := operand(); ; {
		op, found := p.operator(operators)
		if !found {
			return left
		}
		right := operand()
		p.require(left, kindInt)
		p.require(right, kindInt)
		left = p.node(op, left.at, left, right)
	}
}

func (p *parser) signed() *node {
	at := p.token.at
	op, found := p.operator(sums)
	if !found {
		return p.primary()
	}
	n := p.nested(p.signed)
	p.require(n, kindInt)
	return p.node(op, at, p.literal(intValue(0), at), n)
}

func (p *parser) primary() *node {
	switch t := p.token; {
	case t.kind == tokenLiteral:
		p.advance()
		return p.literal(t.value, t.at)
	case t.kind == tokenName, t.kind == tokenQuoted:
		p.advance()
		return p.name(t)
	case p.take("TRUE"), p.take("FALSE"):
		return p.literal(boolValue(t.text == "TRUE"), t.at)
	case p.take("("):
		n := p.nested(p.or)
		p.expect(")")
		return n
	case p.take("NULL"):
		p.fail(t.at, "nothing equals NULL; use IS NULL or IS NOT NULL")
	}
	p.unexpected("a name or a value")
	return p.literal(value{}, p.token.at)
}

// name parses what begins with a name: a property, a field, or a function.
func (p *parser) name(t token) *node {
	n := p.node(opProperty, t.at)
	n.name = unique.Make(t.text).Value() // interning lets many selectors share one string in memory
	var isField bool
	switch {
	case t.kind == tokenName && p.take("("):
		if p.dialect != SQL || !strings.EqualFold(t.text, "UTC") {
			p.fail(t.at, "the function %.40q is not supported", t.text)
		}
		p.expect(")")
		n.field, isField = fieldNow, true
	case p.dialect == JMS:
		n.field, isField = jmsFields[t.text]
		if p.take(".") {
			p.fail(t.at, "a name with a dot must be in double quotes")
		}
	case t.kind == tokenName && p.take("."):
		n.name = p.token.text
		if p.token.kind != tokenName && p.token.kind != tokenQuoted {
			p.unexpected("a name")
		}
		p.advance()
		fields, isSection := sqlSections[t.text]
		n.field, isField = fields[strings.ReplaceAll(n.name, "-", "_")]
		if !isSection {
			p.fail(t.at, "%.40q is not header, properties or application_properties; a name with a dot must be in brackets", t.text)
		} else if fields != nil && !isField {
			p.fail(t.at, "the field %.40q of %s is not supported", n.name, t.text)
		}
	}
	if isField {
		n.op = opField
	}
	return n
}
