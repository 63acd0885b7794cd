package queue

import "github.com/polylog-broker/polylog/viewlayer/message"

// AttachDefaultType gives the view the type of each namespace's queues whose declaration names
// none. An empty type is classic. It is called before the view is used.
func (v *View) AttachDefaultType(of func(namespace string) string) { v.defaultType = of }

// withDefaultType adds the namespace's type to a declaration. Like RabbitMQ, it leaves a queue
// classic that no other type could serve.
func (v *View) withDefaultType(d Declaration) (_ Declaration, err error) {
	named, _ := d.Arguments.Get(argType)
	if v.defaultType == nil || !named.IsZero() || d.Passive || !d.Durable || d.Exclusive || d.AutoDelete || d.ServerNamed {
		return d, nil
	}
	kind := v.defaultType(d.Namespace)
	if kind == "" {
		return d, nil
	}
	d.Arguments, err = withText(d.Arguments, argType, kind)
	return d, err
}

// withText returns the arguments with one more.
func withText(args message.Table, name, text string) (message.Table, error) {
	var b message.TableBuilder
	for it := args.Fields(); it.Next(); {
		b.Value(string(it.Field().Name), it.Field().Value)
	}
	b.Text(name, text)
	return b.Table()
}
