package queue

// IndexNamespace returns the vhost of the queue that a record of IndexTopic is about.
func IndexNamespace(value []byte) (namespace string, err error) {
	e, _, _, err := parseEntry(value)
	return e.Namespace, err
}
