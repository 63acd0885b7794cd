"""Python loads this file at its start. It sends a client that names no port, and so asks for a usual
one, to the page's broker."""
import json
import os
import socket

free = json.loads(os.environ["FREE_PORTS"])
resolve = socket.getaddrinfo


def getaddrinfo(host, port, *args, **named):
    return resolve(host, free.get(str(port), port), *args, **named)


socket.getaddrinfo = getaddrinfo
