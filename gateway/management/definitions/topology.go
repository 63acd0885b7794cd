package definitions

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"strings"

	"github.com/polylog-broker/polylog/gateway/web/api"
	"github.com/polylog-broker/polylog/viewlayer/exchange"
	"github.com/polylog-broker/polylog/viewlayer/queue"
)

func DescribeExchange(d exchange.Declaration) object {
	return object{
		"name": d.Name, "vhost": d.Namespace, "type": string(d.Type), "durable": d.Durable,
		"auto_delete": d.AutoDelete, "internal": d.Internal, "arguments": api.DescribeTable(d.Arguments),
	}
}

func ReadExchange(vhost, name string, f *api.Fields) (exchange.Declaration, error) {
	d := exchange.Declaration{
		Namespace: vhost, Name: name, Type: cmp.Or(exchange.Type(f.Text("type")), exchange.Direct),
		Durable: f.Flag("durable", false), AutoDelete: f.Flag("auto_delete", false), Internal: f.Flag("internal", false),
		Arguments: f.Table("arguments"),
	}
	return d, f.Err
}

func ReadQueue(vhost, name string, f *api.Fields) (queue.Declaration, error) {
	d := queue.Declaration{
		Namespace: vhost, Name: name, Durable: f.Flag("durable", false), AutoDelete: f.Flag("auto_delete", false),
		Arguments: f.Table("arguments"),
	}
	if f.Flag("exclusive", false) {
		f.Refuse("exclusive", "needs a connection that owns the queue")
	}
	return d, f.Err
}

// argumentsHash distinguishes bindings that have the same source, destination and key.
func argumentsHash(b exchange.Binding) string {
	if b.Arguments.IsEmpty() {
		return ""
	}
	text, _ := json.Marshal(b.Arguments.Describe()) // the fields are already valid JSON, and Marshal sorts them
	sum := sha256.Sum256(text)
	return base64.RawURLEncoding.EncodeToString(sum[:9])
}

// PropertiesKey names a binding in a path, as RabbitMQ does.
func PropertiesKey(b exchange.Binding) string {
	key, hash := strings.ReplaceAll(url.QueryEscape(b.Key), "~", "%7E"), argumentsHash(b)
	if key == "" || hash != "" {
		key += "~" + hash
	}
	return key
}

// HasKey reports whether a binding has a properties key. It decodes before it compares, because
// clients send both a.# and a.%23.
func HasKey(b exchange.Binding, propertiesKey string) bool {
	escaped, hash, _ := strings.Cut(propertiesKey, "~")
	key, err := url.QueryUnescape(escaped)
	return err == nil && key == b.Key && hash == argumentsHash(b)
}

func bindingDefinition(b exchange.Binding) object {
	kind := "queue"
	if b.ToExchange {
		kind = "exchange"
	}
	return object{
		"vhost": b.Namespace, "source": b.Source, "destination": b.Destination, "destination_type": kind,
		"routing_key": b.Key, "arguments": api.DescribeTable(b.Arguments),
	}
}

func DescribeBinding(b exchange.Binding) object {
	o := bindingDefinition(b)
	o["properties_key"] = PropertiesKey(b)
	return o
}
