"""A plugin of pytest that gives aio-pika's tests the broker at AMQP_URL, and no container."""

import os

import pytest
from tests import docker_client
from yarl import URL

url = URL(os.environ["AMQP_URL"]).with_path("/")
docker_client.check_docker_available = lambda: None


def pytest_generate_tests(metafunc):
    # A parameter takes the place of the fixture that has its name. The search for the client's own
    # memory leaks says nothing of a broker, and would take most of the time.
    for fixture, value in {"amqp_direct_url": url, "memory_tracer": None}.items():
        if fixture in metafunc.fixturenames:
            metafunc.parametrize(fixture, [value], ids=[pytest.HIDDEN_PARAM], scope="session")


def pytest_runtest_setup(item):
    if item.originalname == "test_incoming_message_info" and url.user != "guest":
        pytest.skip("it publishes with the user id guest")
