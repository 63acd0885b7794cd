"""Share consumers of librdkafka, for the programs that check them."""

from confluent_kafka import ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from checks import KAFKA

BROKER = {"bootstrap.servers": KAFKA, "log_level": 0}


def share_consumers(topic, group, count, settings=(), records=500):
    """Returns members of a new group that begins at the earliest record. They acknowledge explicitly."""
    settings = {"share.auto.offset.reset": "earliest", **dict(settings)}
    entries = [ConfigEntry(k, v, incremental_operation=AlterConfigOpType.SET) for k, v in settings.items()]
    resource = ConfigResource(ResourceType.GROUP, group, incremental_configs=entries)
    admin = AdminClient(BROKER)
    admin.incremental_alter_configs([resource])[resource].result(30)
    config = {**BROKER, "group.id": group, "share.acknowledgement.mode": "explicit", "max.poll.records": records}
    members = [ShareConsumer(config) for _ in range(count)]
    for c in members:
        c.subscribe([topic])
    return members
