package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/polylog-broker/polylog/e2e/harness"
)

//go:embed keycloak/realm.json
var realm string

const (
	// firstTokenLife leaves a busy machine time to refresh a token, which Java does after 80% of it.
	firstTokenLife = time.Minute
	keycloakLimit  = 3 * time.Minute
)

// keycloak is a real identity provider, and a broker that accepts its tokens.
type keycloak struct {
	*harness.Peer
	issuer string
	broker *harness.Broker
}

// runWithKeycloak tests the web UI's login and a Java consumer.
func runWithKeycloak() (err error) {
	var k keycloak
	if k.Peer, err = harness.LaunchKeycloak(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.Resume(), k.Close()) }()
	k.issuer = "http://" + k.Address + "/realms/shop"
	k.broker, err = harness.Launch(harness.Options{Alone: true, Env: []string{
		"POLYLOG_OAUTH_ISSUER=" + k.issuer, "POLYLOG_OAUTH_AUDIENCE=polylog", "POLYLOG_OAUTH_CLIENT_ID=polylog-ui",
		"POLYLOG_OAUTH_NAME_CLAIM=preferred_username", "POLYLOG_OAUTH_SCOPE_CLAIM=realm_access.roles",
		`POLYLOG_ROLES={shop-team: ["tag:monitoring", "configure:*/*", "read:*/*"]}`,
	}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.broker.Close()) }()
	if err := k.administer(http.MethodPost, "", strings.ReplaceAll(realm, "BROKER", k.broker.HTTP)); err != nil {
		return err
	}
	return errors.Join(k.checkConsumer(), k.Resume(), runScript("keycloak/login.js", nil, k.broker, "ISSUER_URL="+k.issuer))
}

// checkConsumer runs Kafka's console consumer, which exits if it is told that its token is wrong.
func (k *keycloak) checkConsumer() (err error) {
	if err := k.setTokenLife(firstTokenLife); err != nil {
		return err
	}
	consumer, err := k.launchConsumer()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, consumer.Close()) }()
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"its login", func() error { return nil }},
		{"a key rotation", k.rotateKey},
		{"a broker restart during an outage of Keycloak", k.restartDuringOutage},
	} {
		message := "a Java consumer reads after " + step.name
		if err := errors.Join(step.do(), k.produce(message), awaitOutput(consumer.Log, message)); err != nil {
			return err
		}
		fmt.Println("ok", message)
	}
	return nil
}

func (k *keycloak) launchConsumer() (*harness.Peer, error) {
	classpath, err := harness.KafkaClasspath()
	if err != nil {
		return nil, err
	}
	const classes = "org.apache.kafka.common.security.oauthbearer."
	tokens := k.issuer + "/protocol/openid-connect/token"
	args := []string{
		"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + tokens, "-cp", classpath, "org.apache.kafka.tools.consumer.ConsoleConsumer",
		"--bootstrap-server", k.broker.Kafka, "--topic", "orders", "--group", "workers", "--from-beginning",
	}
	for _, property := range []string{
		"security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url=" + tokens,
		"sasl.oauthbearer.client.credentials.client.id=worker", "sasl.oauthbearer.client.credentials.client.secret=secret",
		"sasl.login.callback.handler.class=" + classes + "OAuthBearerLoginCallbackHandler",
		"sasl.jaas.config=" + classes + "OAuthBearerLoginModule required;",
	} {
		args = append(args, "--command-property", property)
	}
	return harness.LaunchJava("consumer", args...)
}

// rotateKey returns when all tokens of the old key have expired. New tokens outlast the outage.
func (k *keycloak) rotateKey() error {
	const key = `{"name": "next", "providerId": "rsa-generated", "providerType": "org.keycloak.keys.KeyProvider", "config": {"priority": ["1000"]}}`
	if err := errors.Join(k.administer(http.MethodPost, "/shop/components", key), k.setTokenLife(time.Hour)); err != nil {
		return err
	}
	time.Sleep(firstTokenLife)
	return nil
}

// restartDuringOutage freezes Keycloak until the restarted broker has failed to check a token.
func (k *keycloak) restartDuringOutage() error {
	return errors.Join(k.Pause(), k.broker.Restart(), awaitOutput(k.broker.Log, `"protocol":"kafka".*"action":"login".*"outcome":"failure"`), k.Resume())
}

func (k *keycloak) produce(message string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(k.broker.Kafka), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("orders"))
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), keycloakLimit)
	defer cancel()
	return client.ProduceSync(ctx, kgo.StringRecord(message)).FirstErr()
}

func awaitOutput(output func() string, pattern string) error {
	wanted := regexp.MustCompile(pattern)
	return harness.Await(keycloakLimit, pattern, func() error {
		if text := output(); !wanted.MatchString(text) {
			return errors.New(text)
		}
		return nil
	})
}

func (k *keycloak) setTokenLife(life time.Duration) error {
	return k.administer(http.MethodPut, "/shop", fmt.Sprintf(`{"accessTokenLifespan": %.0f}`, life.Seconds()))
}

// administer calls Keycloak's admin API below /admin/realms.
func (k *keycloak) administer(method, path, body string) error {
	client := http.Client{Timeout: keycloakLimit}
	login, err := client.PostForm("http://"+k.Address+"/realms/master/protocol/openid-connect/token",
		url.Values{"grant_type": {"password"}, "client_id": {"admin-cli"}, "username": {"admin"}, "password": {"admin"}})
	if err != nil {
		return err
	}
	defer login.Body.Close()
	var tokens map[string]any
	req, err := http.NewRequest(method, "http://"+k.Address+"/admin/realms"+path, strings.NewReader(body))
	if err := errors.Join(err, json.NewDecoder(login.Body).Decode(&tokens)); err != nil {
		return err
	}
	req.Header.Set("Authorization", fmt.Sprint("Bearer ", tokens["access_token"]))
	req.Header.Set("Content-Type", "application/json")
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if text, _ := io.ReadAll(res.Body); res.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %s\n%s", method, req.URL.Path, res.Status, text, k.Log())
	}
	return nil
}
