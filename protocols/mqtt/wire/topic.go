package wire

import "bytes"

// sharePrefix starts the filter of a shared subscription (4.8.2).
const sharePrefix = "$share/"

// ValidTopic reports whether a message can be published to the topic (4.7).
func ValidTopic(topic []byte) bool {
	return len(topic) > 0 && ValidString(topic) && !hasWildcard(topic)
}

func hasWildcard(s []byte) bool {
	return bytes.IndexByte(s, '+') >= 0 || bytes.IndexByte(s, '#') >= 0
}

// ParseFilter checks a topic filter (4.7), and splits "$share/group/filter" into its parts. The
// group is nil for a subscription that is not shared. An error has the code TopicFilterInvalid.
func ParseFilter(s []byte) (group, filter []byte, err error) {
	filter, shared := bytes.CutPrefix(s, []byte(sharePrefix))
	if shared {
		group, filter, _ = bytes.Cut(filter, []byte("/"))
		if !ValidTopic(group) {
			return nil, nil, Errorf(TopicFilterInvalid, "the share name is empty or contains a wildcard")
		}
	}
	if len(filter) == 0 || !ValidString(s) {
		return nil, nil, Errorf(TopicFilterInvalid, "the filter is empty or not a valid string")
	}
	for i, c := range filter {
		startsLevel, last := i == 0 || filter[i-1] == '/', i == len(filter)-1
		switch {
		case c == '#' && !(startsLevel && last):
			return nil, nil, Errorf(TopicFilterInvalid, "# must be the whole last level of a filter")
		case c == '+' && !(startsLevel && (last || filter[i+1] == '/')):
			return nil, nil, Errorf(TopicFilterInvalid, "+ must be a whole level of a filter")
		}
	}
	return group, filter, nil
}
