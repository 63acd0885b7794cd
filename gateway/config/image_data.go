package config

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/polylog-broker/polylog/gateway/config/oldimage"
)

// readData applies the old broker's volume, retention, topics and definitions.
func (e imageEnv) readData(rabbitMQ *oldimage.RabbitMQ) {
	c, old := e.c, &e.c.OldImage
	if old.Storage = e.container.FindStorage(c.Data, c.Node, c.Clustered()); old.Storage.Dir != "" {
		c.Data, c.sources["data"] = old.Storage.Dir, "the mounted volume"
		e.follow(oldimage.DataVariables...)
	}
	e.readRetention("retention.time", &c.Retain.Time, "LOG_RETENTION_MS", "LOG_RETENTION_MINUTES", "LOG_RETENTION_HOURS")
	properties := e.container.KafkaProperties()
	if s := cmp.Or(properties["log.retention.ms"], properties["log.retention.minutes"], properties["log.retention.hours"]); s.Value != "" &&
		c.sources["retention.time"] == "" {
		e.report(s.Source + " has no effect, so records expire after " + FormatDuration(c.Retain.Time) + "; set retention.time")
	}
	e.readRetention("retention.tombstones", &c.Retain.Tombstones, "LOG_CLEANER_DELETE_RETENTION_MS")
	e.readRetention("group.offsets_retention", &c.Group.Offsets, "OFFSETS_RETENTION_MINUTES")

	topics, invalid := e.container.Topics()
	old.Topics = topics
	e.report(invalid...)
	e.follow("KAFKA_CREATE_TOPICS", "KAFKA_CREATE_TOPICS_SEPARATOR")
	for _, name := range e.container.KafkaFiles() {
		if !strings.Contains(name, "log4j") {
			e.report("the file " + name + " is not applied, apart from a broker's logins and log.dirs")
		}
	}

	definitions, variables := []string{c.Definitions}, []string{"RABBITMQ_LOAD_DEFINITIONS", "RABBITMQ_DEFINITIONS_FILE"}
	if c.sources["definitions"] != "" {
		e.override("definitions", variables...)
	} else if old.Definitions = rabbitMQ.Definitions(); old.Definitions != nil {
		for _, f := range old.Definitions {
			definitions = append(definitions, f.Name)
		}
		old.DefinedUsers = rabbitMQ.DefinedUsers()
		e.findLocalUsers(rabbitMQ)
		e.follow(variables...)
	}
	e.follow(rabbitMQ.Variables...)
	e.report(rabbitMQ.Ignored(definitions)...)
	for _, plugin := range rabbitMQ.Plugins() {
		if key := pluginKeys[plugin]; key != "" && c.sources[key] == "" {
			e.report("enabled_plugins has " + plugin + ", but " + key + " is not set")
		}
	}
}

// pluginKeys has the setting for each of RabbitMQ's listeners that the image does not open.
var pluginKeys = map[string]string{"rabbitmq_stomp": "stomp.listen", "rabbitmq_web_stomp": "stomp.websocket", "rabbitmq_web_mqtt": "websocket.listen"}

var retentionUnits = map[string]time.Duration{"MS": time.Millisecond, "MINUTES": time.Minute, "HOURS": time.Hour}

// readRetention applies the first of Kafka's retention variables that is set. It never shortens a
// retention, because that would delete existing records, including those of other protocols.
func (e imageEnv) readRetention(key string, to *time.Duration, suffixes ...string) {
	var names []string
	for _, suffix := range suffixes {
		if name := e.kafkaName(suffix); e.values[name] != "" {
			names = append(names, name)
		}
	}
	if names == nil || e.c.sources[key] != "" {
		e.override(key, names...)
		return
	}
	s, _ := find(e.rows, key)
	name := names[0]
	unit := retentionUnits[name[strings.LastIndex(name, "_")+1:]]
	count, err := strconv.ParseInt(strings.TrimSpace(e.values[name]), 10, 64)
	wanted := time.Duration(count) * unit
	isUnlimited := count < 0 || count > int64(century/unit)
	switch {
	case err != nil:
		e.ignore("the value is not a whole number", names...)
		return
	case isUnlimited && key == "retention.tombstones": // here 0 does not mean unlimited
		wanted = century
	case isUnlimited:
		wanted = 0
	case wanted < *to:
		e.ignore("only "+s.env()+" can shorten the retention", names...)
		return
	}
	*to, e.c.sources[key] = wanted, name
	e.follow(names...)
}
