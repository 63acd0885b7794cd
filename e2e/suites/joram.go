package main

import (
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// runJoram runs the Joram tests of JMS 1.1 through Qpid JMS.
func runJoram(ctx context.Context, at target, only string) (*result, error) {
	password, _ := at.login().Password()
	options := url.Values{"jms.username": {at.login().Username()}, "jms.password": {password}}
	if strings.HasPrefix(at.name, "RabbitMQ") {
		options.Set("jms.topicPrefix", "/topic/") // RabbitMQ takes every plain name for a queue
	}
	r := new(result)
	return r, r.runJava(ctx, func(temp string) ([]string, error) {
		classpath, err := compileJava(ctx, "joram", filepath.Join("joram", "Joram.java"), temp)
		return []string{"-cp", classpath, "Joram", "amqp://" + at.address + "?" + options.Encode(), only}, errors.Join(err,
			os.WriteFile(filepath.Join(temp, "provider.properties"), []byte("jms.provider.admin.class=Joram\n"), 0o600),
			os.WriteFile(filepath.Join(temp, "test.properties"), []byte("timeout=10000\n"), 0o600))
	})
}

func joramKnown() map[string]string {
	known := map[string]string{}
	for class, tests := range map[string][]string{
		"SelectorSyntaxTest": {
			"ApproximateNumericLiteral", "Between", "ExactNumericLiteral", "In", "Like", "Null", "String",
			"ValidIdentifiersStart", "Zero",
		},
		"SelectorTest": {
			"Between", "Equals", "GreaterThan", "IdentifierConversion", "In", "JMSDeliveryModeInSelector", "LikeEscape",
			"Like_1", "Like_2", "NotEquals", "Null", "SelectorExampleFromSpecs", "StringLiterals",
		},
	} {
		for _, name := range tests {
			known[class+".test"+name] = "a selector on a queue's consumer is refused"
		}
	}
	return known
}
