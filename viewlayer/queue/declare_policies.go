package queue

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// A policy key is an argument name without the "x-" prefix. This file merges a queue's policies
// into its arguments, so that the rest of the package treats both the same. declare_apply.go stores
// the policies.

const (
	argumentPrefix = "x-"
	retryKeys      = "delayed-retry-"
	logAppendTime  = "LogAppendTime"
)

// hasRules reports whether a topic has arguments, or has ever had a policy.
func hasRules(t *topic.Topic) bool { return t.Arguments != nil || t.Imposed() != nil }

// AppliedTo returns the policies of a queue.
func AppliedTo(t *topic.Topic) policy.Applied {
	if t.Imposed() == nil {
		return policy.Applied{}
	}
	return policy.ParseApplied(t.Imposed().Applied)
}

func kindOf(args message.Table) policy.Kind {
	v, _ := args.Get(argType)
	switch text, _ := v.Text(); string(text) {
	case "quorum":
		return policy.Quorum
	case typeStream:
		if purposeIn(args) == forFeed {
			return 0 // no policy matches it
		}
		return policy.Stream
	}
	if purposeIn(args) == ForSubscription {
		return policy.Subscription
	}
	return policy.Classic
}

// rank returns the values that a queue's arguments and policies have for a key, ordered by
// precedence.
func rank(key string, args message.Table, a policy.Applied) []policy.Choice {
	argument, _ := args.Get(argumentPrefix + key)
	if strings.HasPrefix(key, retryKeys) && hasRetryArgument(args) {
		a = policy.Applied{} // the three keys make sense only together
	}
	return a.Rank(key, kindOf(args), argument)
}

func hasRetryArgument(args message.Table) bool {
	for it := args.Fields(); it.Next(); {
		if f := it.Field(); strings.HasPrefix(string(f.Name), argumentPrefix+retryKeys) && !f.Value.IsVoid() {
			return true
		}
	}
	return false
}

// merged returns the effective arguments, after applying the policies to the declared ones.
func merged(args message.Table, a policy.Applied) (message.Table, error) {
	var b message.TableBuilder
	replaced := map[string]bool{}
	for _, key := range a.Keys() {
		if ranked := rank(key, args, a); policy.IsQueueKey(key) && len(ranked) > 0 {
			replaced[argumentPrefix+key] = true
			addArgument(&b, argumentPrefix+key, ranked[0].Value)
		}
	}
	for it := args.Fields(); it.Next(); {
		if f := it.Field(); !replaced[string(f.Name)] {
			b.Value(string(f.Name), f.Value)
		}
	}
	return b.Table()
}

// addArgument adds the value of a policy as an argument. RabbitMQ accepts numbers in a policy that
// it refuses in a declaration, and operators use them to say "unlimited".
func addArgument(b *message.TableBuilder, name string, v message.Value) {
	switch n, _ := v.Int(); {
	case name == argDeliveryLimit && (n < -1 || n > math.MaxInt32):
		b.Int64(name, -1)
	case name == argTimeout && n > timeoutMax:
		b.Int64(name, 0)
	case (name == argMessageTTL || name == argExpires) && n > message.TTLMax:
		b.Int64(name, message.TTLMax)
	default:
		b.Value(name, v)
	}
}

// parseWithPolicies is parseRules for a queue with policies.
func parseWithPolicies(queue string, args message.Table, a policy.Applied, standard Placement) (rules, error) {
	if a.Policy == "" && a.OperatorPolicy == "" {
		return parseRules(queue, args, standard)
	}
	args, err := merged(args, a)
	if err != nil {
		return rules{}, err
	}
	// The arguments and the policies are both valid. The only possible error is a policy's dead-letter
	// routing key without an exchange, which has no effect.
	r, _ := parseRules(queue, args, standard)
	return r, nil
}

// countsFromArrival reports whether records must carry their arrival time instead of a Kafka
// producer's timestamp. The TTL and arrivalGrace are measured from that time.
func (r *rules) countsFromArrival() bool {
	return r.ttl != never || r.earlierTTLs.expire() || r.length.overflow() == topic.DropHead
}

type effectivePolicy struct {
	rules      rules
	imposed    *topic.Imposed
	partitions int // the minimum partition count from a policy, or 0
}

// resolvePolicies applies policies to a queue, given its previous rules. If the queue has waiting
// messages, they keep their previous TTL.
func (v *View) resolvePolicies(name string, args message.Table, a policy.Applied, before *rules, waiting bool) (im effectivePolicy, err error) {
	if im.rules, err = parseWithPolicies(name, args, a, v.requeue); err != nil {
		return im, err
	}
	r := &im.rules
	if waiting {
		r.earlierTTLs = before.earlierTTLs
		if r.ttl != before.ttl {
			r.earlierTTLs = r.earlierTTLs.with(ttlStep{v.now().UnixMilli(), before.ttl})
		}
	}
	im.imposed = &topic.Imposed{Applied: a.Encode(), TTLs: r.earlierTTLs.encode()}
	if r.countsFromArrival() {
		im.imposed.Overrides = map[string]string{topic.ConfigTimestampType: logAppendTime}
	}
	if r.stream {
		if im.imposed.Overrides, err = streamOverrides(name, a); err != nil {
			return im, err
		}
	}
	if ranked := rank("partitions", args, a); len(ranked) > 0 && ranked[0].Origin != policy.FromArgument {
		n, _ := ranked[0].Value.Int()
		im.partitions = int(n)
	}
	im.imposed.Defaults, err = settingsOf(name, a)
	return im, err
}

func settingsOf(name string, a policy.Applied) (map[string]string, error) {
	args, err := merged(message.Table{}, a)
	if err != nil {
		return nil, err
	}
	var s topic.Spec
	err = (&Declaration{Name: name, Arguments: args}).addSettings(&s)
	return s.Config, err
}

func streamOverrides(name string, a policy.Applied) (map[string]string, error) {
	args, err := merged(message.Table{}, a)
	if err != nil {
		return nil, err
	}
	config, err := (&Declaration{Name: name, Arguments: args}).streamConfig()
	for setting, value := range config {
		if value == keepAll {
			delete(config, setting)
		}
	}
	return config, err
}

// CheckPolicy implements policy.Target. Values are checked like a declaration's arguments.
func (v *View) CheckPolicy(definition message.Table) error {
	var ofQueue, ofStream message.TableBuilder
	if _, has := definition.Get("dead-letter-exchange"); !has {
		ofQueue.Text("x-dead-letter-exchange", "") // the exchange may come from the queue's arguments
	}
	for it := definition.Fields(); it.Next(); {
		key := string(it.Field().Name)
		switch {
		case argumentPrefix+key == argMaxAge:
			ofStream.Value(argMaxAge, it.Field().Value)
		case policy.IsQueueKey(key):
			addArgument(&ofQueue, argumentPrefix+key, it.Field().Value)
		}
	}
	queue, err := ofQueue.Table()
	if err == nil {
		var s topic.Spec
		if s, err = v.specOf(Declaration{Name: "q", Durable: true, Arguments: queue}); err == nil {
			err = v.checkBucket(&s)
		}
	}
	if stream, _ := ofStream.Table(); err == nil {
		_, err = (&Declaration{Arguments: stream}).streamConfig()
	}
	if wrong, ok := errors.AsType[*ArgumentError](err); ok {
		return fmt.Errorf("'%s': %s", strings.TrimPrefix(wrong.Argument, argumentPrefix), wrong.Reason)
	}
	return err
}
