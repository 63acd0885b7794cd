package audit

import "context"

// Object is a queue, topic or exchange.
type Object struct {
	Kind, Vhost, Name string
	IsTemporary       bool // transient or auto-delete
	IsPrivate         bool // exclusive to a connection, or internal to the broker
}

// Record records a commit that has, or may have, changed the object. OnError reports failed
// commits. Clients use temporary and private objects at a high rate, so for these it records only a
// summary of what can affect another client.
func (o Object) Record(ctx context.Context, verb string, details Details, err error) {
	trail := From(ctx)
	e := Event{Vhost: o.Vhost, Action: o.Kind + "." + verb, Object: o.Name, Details: details}
	switch {
	case outcomeOf(err) == Failure && verb != "purge": // a failed purge may have removed messages
		return
	case !o.IsTemporary && !o.IsPrivate:
	case verb == "create":
		return
	case verb == "bind": // the object's name is usually random, so the summary is by source
		e.Action, e.Mode = "exchange.subscribe", Bounded
		e.Object, _ = details["source"].(string)
		e.Details = Details{o.Kind: o.Name, "key": details["key"]}
	case trail.RecordsRequests:
	case o.IsPrivate:
		return
	default:
		e.Mode = Bounded
	}
	trail.Record(e, err)
}

// OnError records an operation's failure. Operations defer it, and call Object.Record on commit.
func OnError(ctx context.Context, action, vhost, object string, err *error) {
	if outcomeOf(*err) == Failure {
		From(ctx).Record(Event{Action: action, Vhost: vhost, Object: object}, *err)
	}
}
