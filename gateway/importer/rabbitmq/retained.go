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
	"publish them again here, or copy each with `polylog import mosquitto mqtt://USER@HOST -filter TOPIC`; " +
	"then pass -ignore-retained with -finish"

// checkRetained refuses to finish while the source may hold retained MQTT messages, because a
// successful finish tells the operator to shut the source down.
func (r *RabbitMQ) checkRetained(ctx context.Context) error {
	if r.IgnoresRetained || r.source.Product == polylog || r.Finish && r.There != nil {
		return nil
	}
	isServed, err := r.servesMQTT(ctx)
	switch {
	case isServed && r.Finish:
		return errors.New("nothing was finished: " + retainedAdvice)
	case isServed:
		r.WarnOnce(retainedAdvice)
	case err != nil && r.Finish:
		return fmt.Errorf("nothing was finished: cannot check whether the source serves MQTT: %w; -ignore-retained skips the check", err)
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
