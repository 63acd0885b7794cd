package topic

import (
	"maps"
	"os"
	"strings"
	"testing"
)

func TestSettingsAreStoredInCanonicalForm(t *testing.T) {
	t.Parallel()
	s := newSwept(t, "cleanup.policy= compact , delete;retention.ms= +05 ;preallocate=TRUE;leader.replication.throttled.replicas=0:1, 2:3")
	want := configOf("cleanup.policy=compact,delete;retention.ms=5;preallocate=true;leader.replication.throttled.replicas=0:1,2:3")
	if !maps.Equal(s.topic.Config, want) {
		t.Errorf("stored is %v, want %v", s.topic.Config, want)
	}
}

func TestSettingsAreValidatedAsByKafka(t *testing.T) {
	t.Parallel()
	for _, config := range []string{
		"cleanup.policy=", "cleanup.policy=compact,compact", "retention.bytes=-7", "max.message.bytes=2147483647",
		"segment.bytes=1048576", "internal.segment.bytes=100", "min.cleanable.dirty.ratio=1e-2", "compression.zstd.level=-5",
		"follower.replication.throttled.replicas=*", "min.compaction.lag.ms=5;max.compaction.lag.ms=5",
		"confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject.TopicNameStrategy",
		"confluent.key.subject.name.strategy=TopicNameStrategy",
	} {
		if _, err := ParseConfig(configOf(config)); err != nil {
			t.Error(err)
		}
	}
	for _, config := range []string{
		"cleanup.policy=compact,", "cleanup.policy=Compact", "compression.type=none", "compression.gzip.level=0",
		"segment.bytes=1048575", "segment.bytes=2147483648", "segment.ms=0", "retention.ms=", "retention.ms=1.5",
		"min.insync.replicas=0", "min.cleanable.dirty.ratio=1.1", "preallocate=1",
		"remote.storage.enable=True;cleanup.policy=compact", "local.retention.ms=-3",
		"local.retention.ms=6;retention.ms=5;remote.storage.enable=true",
		"local.retention.bytes=-1;retention.bytes=5;remote.storage.enable=true",
		"message.format.version=3.0", "min.compaction.lag.ms=5;max.compaction.lag.ms=4",
		"confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject.RecordNameStrategy",
		"leader.replication.throttled.replicas=*,0:1", "leader.replication.throttled.replicas=" + strings.Repeat("0:1,", 9000),
	} {
		name, _, _ := strings.Cut(config, "=")
		if _, err := ParseConfig(configOf(config)); !isA[*ConfigError](err) || !strings.Contains(err.Error(), name) || len(err.Error()) > 300 {
			t.Errorf("%.80s: %.400v", config, err)
		}
	}
}

// Tools copy a topic by sending all the settings that they were shown.
func TestDefaultsAreValidSettings(t *testing.T) {
	t.Parallel()
	config := map[string]string{}
	for _, s := range (&Topic{AckPolicy: Retain}).Settings(StandardDefaults) {
		config[s.Name] = s.Default
	}
	if got, err := ParseConfig(config); err != nil || !maps.Equal(got, config) {
		t.Errorf("%v became %v, %v", config, got, err)
	}
}

func TestDocumentSaysWhichSettingsHaveNoEffect(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	_, tables, _ := strings.Cut(string(text), "## Topic settings")
	with, without, _ := strings.Cut(tables, "## Settings without effect")
	for _, s := range settings {
		part := with
		if s.Ignored {
			part = without
		}
		if !strings.Contains(part, "`"+s.Name+"`") {
			t.Errorf("%s is not in its table", s.Name)
		}
	}
}
