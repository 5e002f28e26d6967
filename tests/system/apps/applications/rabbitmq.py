"""RabbitMQ, which names its database after the host, with a durable queue."""

import json

from tests.system.apps.applications.base import (
    ADDRESS,
    ANSWERS_WITHIN,
    PASSWORD,
    READS_WITHIN,
    Application,
    NoAnswer,
    output,
    payload,
    rows,
)


class RabbitMQ(Application):
    title = "RabbitMQ"
    packages = ("rabbitmq-server",)
    units = ("rabbitmq-server",)
    user = "rabbitmq"
    folders = ("/var/lib/rabbitmq",)
    configure = "rabbitmq-plugins enable rabbitmq_management"
    populate = f"""
rabbitmqadmin declare user name=shop password={PASSWORD} tags=management
rabbitmqadmin declare permission vhost=/ user=shop 'configure=.*' 'write=.*' 'read=.*'
rabbitmqadmin declare queue name=orders durable=true
"""
    standby = "systemctl stop rabbitmq-server"
    command = f"holdfast protect rabbitmq-server --move-data --address {ADDRESS}"
    promise = "a persistent message that is confirmed as routed to a durable queue"
    pause = 0.3

    def write(self, address, number):
        message = {
            "properties": {"delivery_mode": 2},
            "routing_key": "orders",
            "payload": f"{number} {payload(number)}",
            "payload_encoding": "string",
        }
        answer = _post(address, "exchanges/%2F/amq.default/publish", message, ANSWERS_WITHIN)
        if not answer["routed"]:
            raise NoAnswer("the message is not routed")

    def read(self, address, owner, promised):
        request = {"count": 50_000, "ackmode": "ack_requeue_true", "encoding": "auto"}
        messages = _post(address, "queues/%2F/orders/get", request, READS_WITHIN)
        return rows(" ".join(one["payload"] for one in messages).encode())


def _post(address, path, body, within):
    curl = ["curl", "-fsS", "--noproxy", "*", "-u", f"shop:{PASSWORD}", "--json", "@-"]
    url = f"http://{address}:15672/api/{path}"
    return json.loads(output([*curl, url], within, json.dumps(body).encode()))
