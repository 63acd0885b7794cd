package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/polylog-broker/polylog/gateway/importer"
)

const retainedAdvice = "the source serves MQTT, and its retained messages are NOT imported, because RabbitMQ cannot list them; " +
	"pass -ignore-retained with -finish, and keep the source running until you have published them again here; " +
	"`polylog import mosquitto mqtt://VHOST%3AUSER@HOST -vhost VHOST -filter TOPIC` copies one topic that has no dot or wildcard"

const routingAdvice = "unlike the source, Polylog keeps the dots in MQTT topics, so 'v1.0/a' has the routing key 'v1/0.a', " +
	"and always routes them through amq.topic, even if the source sets mqtt.exchange; " +
	"change the affected bindings, AMQP publishers and topic permissions, and move the affected MQTT clients together"

// checkMQTT warns of what changes for the source's MQTT clients. It refuses to finish while the
// source may hold retained messages, because success tells the operator to shut the source down.
func (r *RabbitMQ) checkMQTT(ctx context.Context) error {
	if r.source.Product == polylog || r.Finish && r.There != nil {
		return nil
	}
	isServed, err := r.servesMQTT(ctx)
	if isServed {
		r.WarnOnce(routingAdvice)
	}
	switch {
	case r.IgnoresRetained:
	case isServed && r.Finish:
		return errors.New("nothing was finished: " + retainedAdvice)
	case isServed:
		r.WarnOnce("%s", retainedAdvice)
	case err != nil && r.Finish:
		return fmt.Errorf("nothing was finished: cannot check whether the source serves MQTT: %w; pass -ignore-retained to finish anyway", err)
	}
	return nil
}

// servesMQTT uses a health check, which unlike the list of listeners needs neither statistics nor
// the tag administrator. RabbitMQ answers 503 if it lacks the listener, and old versions 404.
func (r *RabbitMQ) servesMQTT(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, importer.AnswerTimeout)
	defer cancel()
	call := r.sourceCaller()
	for _, protocol := range []string{"mqtt", "mqtt/ssl", "http/web-mqtt", "https/web-mqtt"} {
		_, err := call(ctx, http.MethodGet, "/api/health/checks/protocol-listener/"+url.PathEscape(protocol), nil)
		if !importer.HasStatus(err, http.StatusServiceUnavailable) && !importer.HasStatus(err, http.StatusNotFound) {
			return err == nil, err
		}
	}
	return false, nil
}
