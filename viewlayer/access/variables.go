package access

import "strings"

// fillVariables returns an expression of a topic permission with the principal's names in it. The
// user's name is spelled as in the permission.
func (p *Principal) fillVariables(rule *TopicPermission, q keyQuestion) string {
	pattern, user, clientID := rule.Read, strings.TrimPrefix(rule.User, TokenPrefix), p.clientID
	if q.right == Publish {
		pattern = rule.Write
	}
	if q.isMQTT {
		user, clientID = MQTTLevel(user), MQTTLevel(clientID)
	} else if q.exchange == MQTTExchange {
		user, clientID = withoutSlash(user), withoutSlash(clientID)
	}
	return substitute(pattern, asText("{username}", user, q.right), asText("{vhost}", p.vhost, q.right), asText("{client_id}", clientID, q.right))
}

// MQTTLevel returns the word that a routing key has for a name in one level of an MQTT topic. It
// returns "" for a name with a slash, because "a/b" would reach into the topics of the user "a".
func MQTTLevel(name string) string { return strings.ReplaceAll(withoutSlash(name), ".", "/") }

// withoutSlash returns "" for a name with a slash. In a key of MQTTExchange, "a/b" is the MQTT
// level of the user "a.b".
func withoutSlash(name string) string {
	if strings.Contains(name, "/") {
		return ""
	}
	return name
}

// asText returns a variable's value, or the variable's name if the value could match other users'
// keys. The expression is matched against binding keys, where * and # are wildcards. An empty
// value, such as an AMQP client's client id, is a prefix of every key.
func asText(variable, value string, right Right) string {
	if value == "" {
		return variable
	}
	for word := range strings.SplitSeq(value, ".") {
		if right == Read && (word == "*" || word == "#") {
			return variable
		}
	}
	return value
}
