package queue

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/polylog-broker/polylog/viewlayer/message"
	"github.com/polylog-broker/polylog/viewlayer/policy"
	"github.com/polylog-broker/polylog/viewlayer/topic"
)

// Setting is a queue setting, named by its policy key.
type Setting struct {
	Name string
	// Ranked lists the effective value first, followed by the overridden values.
	Ranked []policy.Choice
}

// settingKeys are the keys of a policy that stand for settings of a queue's topic.
var settingKeys = []string{
	"ack-policy", "ignore-priorities", "record-key-from", "retention-bytes", "retention-ms",
	"remote-storage-enable", "remote-write", "local-retention-bytes", "local-retention-ms",
}

// Settings returns the settings that are in force on a queue or topic, by name.
func (v *View) Settings(t *topic.Topic) (all []Setting, err error) {
	args, err := argumentsOf(t)
	if err != nil {
		return nil, err
	}
	r, err := rulesOf(t, v.requeue)
	if err != nil {
		return nil, err
	}
	a, ranked := AppliedTo(t), map[string][]policy.Choice{}
	for _, key := range slices.DeleteFunc(a.Keys(), func(key string) bool { return !policy.IsQueueKey(key) }) {
		ranked[key] = rank(key, args, a)
	}
	for it := args.Fields(); it.Next(); {
		name := string(it.Field().Name)
		if _, meaningful := findArgument(name); meaningful || isCacheArgument(name) && deduplicates(args) {
			key := strings.TrimPrefix(name, argumentPrefix)
			ranked[key] = rank(key, args, a)
		}
	}
	// These settings follow from arguments that are listed under their own names.
	implied := map[string]string{}
	if r.stream {
		implied, _ = (&Declaration{Arguments: args}).streamConfig() // the declaration was checked
	} else if t.IsQueue() && r.countsFromArrival() {
		implied[topic.ConfigTimestampType] = logAppendTime
	}
	addTopicSettings(ranked, t, implied)
	for _, key := range []string{policy.MaxRetentionMillis, policy.MaxRetentionBytes} {
		ranked[key] = v.capsOf(t, key)
	}
	for key, value := range defaultsOf(&r) {
		if len(ranked[key]) == 0 {
			ranked[key] = []policy.Choice{{Value: valueOf(value), Origin: policy.FromDefault}}
		}
	}
	if t.MovedTo != "" {
		addMove(ranked, t)
	}
	for key, choices := range ranked {
		if len(choices) > 0 {
			all = append(all, Setting{key, choices})
		}
	}
	slices.SortFunc(all, func(a, b Setting) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}

// addTopicSettings adds the topic's own settings to ranked. They are initialized from the queue's
// arguments, but may have been changed or reset since.
func addTopicSettings(ranked map[string][]policy.Choice, t *topic.Topic, implied map[string]string) {
	keyOf := map[string]string{}
	for _, key := range settingKeys {
		setting, _ := topic.SettingOfArgument(argumentPrefix + key)
		keyOf[setting] = key
		if value, _ := settingValue(first(ranked[key])); t.OwnConfig()[setting] != value {
			ranked[key] = slices.DeleteFunc(ranked[key], func(c policy.Choice) bool { return c.Origin == policy.FromArgument })
		}
	}
	for setting, value := range t.OwnConfig() {
		key := cmp.Or(keyOf[setting], setting)
		isDeclared := len(ranked[key]) > 0 && ranked[key][0].Origin == policy.FromArgument
		if value != implied[setting] && !isDeclared {
			ranked[key] = slices.Insert(ranked[key], 0, policy.Choice{Value: valueOf(value), Origin: policy.FromSetting})
		}
	}
	// The partition count can be higher, as operators can add partitions but not remove them.
	if n, _ := first(ranked["partitions"]).Int(); t.Priorities != nil {
		delete(ranked, "partitions")
	} else if int(max(n, 1)) != len(t.Shards) {
		ranked["partitions"] = slices.Insert(ranked["partitions"], 0, policy.Choice{Value: valueOf(strconv.Itoa(len(t.Shards))), Origin: policy.FromSetting})
	}
}

// addMove adds the values that override a queue's settings while it is moved to a group.
func addMove(ranked map[string][]policy.Choice, t *topic.Topic) {
	override := func(key string, value message.Value) {
		ranked[key] = slices.Insert(ranked[key], 0, policy.Choice{Value: value, Origin: policy.FromMove})
	}
	override("moved-to", textValue(t.MovedTo))
	override("ack-policy", textValue(t.AckPolicy.String()))
	for _, key := range []string{"message-ttl", "expires", "max-length", "max-length-bytes"} {
		if len(ranked[key]) > 0 {
			override(key, textValue("none"))
		}
	}
}

func first(ranked []policy.Choice) message.Value {
	if len(ranked) == 0 {
		return message.Value{}
	}
	return ranked[0].Value
}

func defaultsOf(r *rules) map[string]string {
	defaults := map[string]string{"ack-policy": r.topic.Unmoved().AckPolicy.String()}
	if r.limit >= 0 {
		defaults["delivery-limit"] = strconv.FormatInt(r.limit, 10)
	}
	if r.timeout > 0 {
		defaults["consumer-timeout"] = strconv.FormatInt(r.timeout.Milliseconds(), 10)
	}
	if r.length.most != noLimit {
		defaults["overflow"] = "drop-head"
	}
	return defaults
}

// valueOf returns a setting's text as a number if it is one.
func valueOf(text string) message.Value {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return textValue(text)
	}
	var b message.TableBuilder
	b.Int64("", n)
	return onlyValue(&b)
}

func textValue(text string) message.Value {
	var b message.TableBuilder
	b.Text("", text)
	return onlyValue(&b)
}

func onlyValue(b *message.TableBuilder) message.Value {
	t, _ := b.Table() // one short name and a plain value cannot fail
	v, _ := t.Get("")
	return v
}
