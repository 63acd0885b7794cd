"""A plugin of pytest that gives Paho's MQTT 5 tests the broker at port 1883.

The tests import a broker from another repository, start it and ask it for its port. This module
takes that broker's place and starts nothing.
"""

import os
import sys
from types import SimpleNamespace as Names

from paho.mqtt.client import Client

server = Names(socket=Names(getsockname=lambda: ("127.0.0.1", 1883)), shutdown=lambda: None)
brokers = Names(run=lambda **_: None, listeners=Names(TCPListeners=Names(server=server)))
sys.modules.update({"mqtt": Names(brokers=brokers), "mqtt.brokers": brokers})


def create_with_login(client, *args, create=Client.__init__, **options):
    create(client, *args, **options)
    client.username_pw_set(os.environ["MQTT_USER"], os.environ["MQTT_PASSWORD"])


if os.environ["MQTT_USER"]:
    Client.__init__ = create_with_login
