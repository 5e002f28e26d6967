"""Mosquitto with retained messages, which it saves after every change.

Mosquitto acknowledges a message first, and saves it afterwards: it syncs a new file and renames it,
without syncing the folder. On ext4 the sync of the next save makes that rename durable. So a
message outlives a power cut once two later ones are acknowledged, and a clean stop at once.
"""

from tests.system.apps.applications.base import (
    ADDRESS,
    ANSWERS_WITHIN,
    Application,
    NoAnswer,
    output,
    payload,
    rows,
)


class Mosquitto(Application):
    title = "Mosquitto"
    packages = ("mosquitto",)
    units = ("mosquitto",)
    user = "mosquitto"
    folders = ("/var/lib/mosquitto",)
    configure = """
cat >/etc/mosquitto/conf.d/plant.conf <<END
listener 1883
allow_anonymous true
autosave_on_changes true
autosave_interval 1
max_queued_messages 100000
END
systemctl restart mosquitto
"""
    standby = "systemctl stop mosquitto"
    command = f"holdfast protect mosquitto --move-data --address {ADDRESS}"
    promise = "`PUBACK` for a retained message, except for the last two before a power cut"
    unsaved = 2
    pause = 0.2

    def write(self, address, number):
        message = ["-t", f"writes/{number}", "-m", f"{number} {payload(number)}"]
        publish = ["mosquitto_pub", "-h", address, "--debug", "--qos", "1", "--retain", *message]
        if b"received PUBACK" not in (said := output(publish, ANSWERS_WITHIN)):
            raise NoAnswer(said.decode())

    def read(self, address, owner, promised):
        # The subscriber ends at the first message that is not retained: the writer's next one.
        return rows(output(["mosquitto_sub", "-h", address, "-t", "writes/#", "--retained-only"]))
