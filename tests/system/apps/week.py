"""Protected services on which an administrator goes on working as before."""

import contextlib
import json
import re
import shutil
import sys
from collections import Counter

from tests.hosts.network import OBSERVER
from tests.system.apps import manual
from tests.system.apps.sweep import CHAT_PORT

_ACTIONS = ("recovery_started", "decision_made", "incident_opened")
CERTIFY = """
certify() { # name, days, file
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$1 \
        -keyout /tmp/key -out /tmp/long 2>/dev/null
    openssl x509 -in /tmp/long -signkey /tmp/key -days $2 2>/dev/null | cat - /tmp/key >$3
}
"""


class Week:
    """`messages` are those that the cluster's chat channel gets."""

    def __init__(self, site, messages):
        self.site, self.messages, self.addresses = site, messages, {}
        self.alpha, self.beta = site.alpha, site.beta

    def prepare(self):
        tools = manual.packages(manual.command("applications.md", "apt-get install"))
        self.install("curl", "cron", "openssl", *tools)
        for host in self.site.hosts:
            shutil.copy(self.site.folder / "ssh/user", host.files / "root/.ssh/id_ed25519")
            shutil.copy(self.site.folder / "ssh/known", host.files / "root/.ssh/known_hosts")
        url = f"http://{OBSERVER}:{CHAT_PORT}"
        channel = f'[notifications.channels.chat]\nkind = "slack"\nurl = "{url}"'
        self.configure(f"echo '{channel}' >>new.toml")

    def configure(self, edit):
        self.site.desk.run(f"holdfast config show >new.toml; echo >>new.toml; {edit}")
        self.site.holdfast("config apply new.toml --yes")

    def install(self, *packages):
        self.site.on_each(
            lambda host: host.install("--no-install-recommends", *packages), self.site.hosts
        )

    def on_both(self, script):
        self.site.on_each(lambda host: host.run(script), self.site.hosts)

    def types(self, host, line, code=0):
        """What a command says that must end with this exit code."""
        ended, said = host.does(f"COLUMNS=500 {line}", within=900)
        sys.stdout.write(f"{host.name} # {line}\n{said}[{ended}]\n")
        assert ended == code
        return said

    def protect(self, unit, options="--move-data", code=0):
        address = self.addresses.setdefault(unit, self.site.free_address())
        line = f"holdfast protect {unit} --address {address}/24 {options} --yes"
        return self.types(self.alpha, line, code)

    def follows(self, refusal):
        """Type the command that a refusal has printed."""
        return self.types(self.alpha, re.search("(?m)^with these options: (.*)", refusal)[1])

    def status(self):
        return json.loads(self.site.holdfast("status --json", code=None))

    def healthy(self):
        try:
            self.site.until("healthy", lambda: not self.status()["wrong"], within=90)
        except AssertionError as error:
            error.add_note(str(self.status()["wrong"]))
            raise

    def answers(self, url, word=""):
        def answered():
            code, said = self.beta.does(f"curl -fskL -m 20 '{url}'")
            return code == 0 and word in said

        self.site.until(f"an answer of {url}", answered, within=180)

    def events(self, group):
        said = self.site.holdfast(f"events --group {group} --since all --json")
        return [json.loads(line) for line in said.splitlines()]

    def signals(self, group, probe):
        data = (event["data"] for event in self.events(group))
        return [signal for signal in data if signal.get("probe") == probe]

    def actions(self, group):
        names = (event["type"] for event in self.events(group))
        return Counter(action for name in names for action in _ACTIONS if action in name)

    def told(self, pattern, since):
        def found():
            return [text for text in self.messages[since:] if re.search(f"(?is){pattern}", text)]

        return self.site.until(f"a message with {pattern}", found, within=120)[0]

    @contextlib.contextmanager
    def harmless(self, group):
        """Nothing is restarted, moved or told, and the cluster ends up healthy."""
        self.healthy()
        actions, told = self.actions(group), len(self.messages)
        yield
        self.site.until("the pauses end", lambda: "paused" not in str(self.status()), within=120)
        self.healthy()
        assert self.actions(group) == actions
        assert not [text for text in self.messages[told:] if group in text]
