"""A broker that serves Celery, Spring and a fleet of sleeping devices shows no problem, and fires no alert.

The metrics are scraped after each round of work. Prometheus's promtool then runs the shipped alerts over them, with a round as two minutes.
"""

import json
import os
import queue
import signal
import subprocess
import sys
import tempfile

import paho.mqtt.client as mqtt
import pika
import requests

from checks import AMQP, check, equal, run, true, until

CELERY = os.path.abspath("bin/clients/celery56/bin/python")
ROUNDS = 10
# These tell of the machine, or of the real time.
LEFT_OUT = ("#", "go_", "process_", "polylog_time_seconds", "polylog_disk_free_bytes", "polylog_confirm_seconds")

processes, applications, scrapes = [], [], []


def call(path, method="GET"):
    answer = requests.request(method, f"http://{os.environ['HTTP_ADDRESS']}/{path}", auth=("guest", "guest"))
    answer.raise_for_status()
    return answer


def scrape():
    samples = {'up{job="polylog"}': "1"}
    for job, path in ("polylog", "metrics"), ("polylog-objects", "metrics/per-object"):
        for line in call(path).text.splitlines():
            if not line.startswith(LEFT_OUT):
                series, value = line.rsplit(" ", 1)
                metric, _, labels = series.rstrip("}").partition("{")
                samples[f'{metric}{{job="{job}",{labels}}}'] = f"{float(value):f}"
    scrapes.append(samples)


def expect_alerts(*names):
    """Fails unless exactly these alerts have fired since the first scrape."""
    test = {
        "interval": "2m",
        "input_series": [{"series": s, "values": " ".join(one.get(s, "stale") for one in scrapes)} for s in set().union(*scrapes)],
        "promql_expr_test": [{
            "expr": 'count by (alertname) (last_over_time(ALERTS{alertstate="firing"}[1d]))', "eval_time": f"{2 * len(scrapes) - 2}m",
            "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in names]}]}
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump({"rule_files": [os.path.abspath("deploy/prometheus-alerts.yaml")], "tests": [test]}, file)
        file.flush()
        done = subprocess.run(["bin/clients/promtool/promtool", "test", "rules", file.name], capture_output=True, text=True)
    true(done.returncode == 0, done.stdout + done.stderr)


def start(*argv, **options):
    processes.append(subprocess.Popen(argv, env={**os.environ, "TASK_QUEUE": "tasks"}, text=True, **options))
    return processes[-1]


def work(application):
    print(file=application.stdin, flush=True)
    equal(application.stdout.readline(), "done\n", "the end of a round")


def start_application(*argv, **options):
    applications.append(start(*argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options))
    work(applications[-1])


def wake(device, publish_to, commands=0):
    """Connects a device, which publishes once, takes so many commands, and goes back to sleep."""
    host, port = os.environ["MQTT_ADDRESS"].rsplit(":", 1)
    client, got = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, device, clean_session=False), queue.Queue()
    client.on_message = lambda *_: got.put(None)
    client.connect(host, int(port))
    client.loop_start()
    client.subscribe(f"fleet/{device}/commands/#", 1)
    client.publish(publish_to, "21", 1).wait_for_publish()
    for _ in range(commands):
        got.get(timeout=30)
    client.disconnect()
    client.loop_stop()


@check("Celery runs tasks with events and countdowns")
def celery():
    scrape()
    here = os.path.dirname(os.path.abspath(__file__))
    start(CELERY, "-m", "celery", "-A", "celery_quorum_client", "--quiet", "worker", "--pool=solo", "--task-events", cwd=here, stdout=sys.stderr)
    start_application(CELERY, "healthy_celery.py", cwd=here)


@check("Spring runs listeners, calls and delay queues")
def spring():
    start_application("bash", "e2e/clients/spring/run.sh", "e2e/clients/spring/Healthy.java")
    until("the trace", lambda: '"state":"read"' in call("api/polylog/trace/%2F?id=payment-1").text)


@check("devices sleep for longer than their topic's retention")
def fleet():
    for n in range(ROUNDS):
        wake(f"device-{n}", f"fleet/device-{n}/state")
    call("api/polylog/topics/%2F/fleet?setting=retention.ms=1", "PATCH")
    until("retention", lambda: call("api/polylog/topics/%2F/fleet").json()["records"] == 0)
    call("api/polylog/topics/%2F/fleet?reset=retention.ms", "PATCH")


@check("all work side by side")
def rounds():
    for n in range(ROUNDS):
        signal.alarm(60)  # each round gets the time of a whole check
        for application in applications:
            work(application)
        wake("hub", f"fleet/device-{n}/commands/open")
        wake(f"device-{n}", f"fleet/device-{n}/state", commands=1)
        scrape()


@check("no alert fires, and nothing has failed")
def quiet():
    equal(len(scrapes), 1 + ROUNDS, "the number of scrapes")
    expect_alerts()
    equal(call("api/polylog/dead-letters/%2F").json()["queues"], [], "the queues with dead letters")


@check("real faults are then the only problem and the only alerts")
def faults():
    channel = pika.BlockingConnection(pika.URLParameters(f"amqp://guest:guest@{AMQP}/")).channel()
    channel.confirm_delivery()
    channel.queue_declare("forgotten", durable=True, arguments={"x-dead-letter-exchange": "missing"})
    channel.basic_publish("", "forgotten", "tea")
    channel.basic_reject(channel.basic_get("forgotten")[0].delivery_tag, requeue=False)
    until("the kept message", lambda: "undelivered" in call("api/polylog/topics/%2F/forgotten/purge?dry-run=true", "POST").json())
    channel.queue_purge("forgotten")
    channel.basic_publish("", "forgotten", "tea")
    channel.basic_publish("", "misspelt", "tea")
    # Problems appear in order and last for minutes, so one of the rounds would stand beside this one.
    until("only the problem of the purge", lambda: [p["kind"] for p in call("api/overview").json()["polylog"]["problems"] if p["kind"] != "disk"] == ["parked-purged"])
    for _ in range(ROUNDS):
        scrape()
    expect_alerts("PolylogMessagesUnroutable", "PolylogProblem", "PolylogQueueWithoutConsumers")


run(lambda: [p.kill() for p in processes])
