"""Runs one action of an OCF agent, and reports the result as a `command` resource does.

A program of its own, run without `site`: the standard library only, and little of it.
"""

import json
import os
import select
import stat
import subprocess
import sys
import threading

REASON = b"ocf-exit-reason:"
MAX_REASON = 200
MAX_READ = 256 * 1024
SHIMS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "shims")
RUNNING, UNCLEAR, ABSENT, STOPPED = 0, 2, 5, 7
_MONITOR = {
    0: RUNNING,
    7: STOPPED,
    8: RUNNING,  # as the promoted one
    190: RUNNING,  # degraded
    191: RUNNING,
    # It will not run here as things are: its arguments, rights, programs or configuration.
    2: ABSENT,
    4: ABSENT,
    5: ABSENT,
    6: ABSENT,
    3: UNCLEAR,  # the agent has no monitor
}


def environment(action: str) -> dict[str, str]:
    """What agents expect to find, by the OCF resource agent API 1.1 and by habit."""
    ours = os.environ
    agent = ours["HOLDFAST_OCF_AGENT"]
    name = f"{ours['HOLDFAST_GROUP']}-{ours['HOLDFAST_RESOURCE']}"
    parameters = json.loads(ours["HOLDFAST_OCF_PARAMETERS"])
    timeout = json.loads(ours.get("HOLDFAST_OCF_TIMEOUTS", "{}")).get(action, 20)
    # Only the monitor sets it. With 0, agents take the call for a probe, and check less.
    interval = float(ours.get("HOLDFAST_PROBE_INTERVAL", 0))
    kept = {key: value for key, value in ours.items() if not key.startswith("HOLDFAST_OCF_")}
    return {
        **kept,
        "PATH": f"{SHIMS}:{kept.get('PATH', os.defpath)}:/usr/sbin:/sbin",
        "HA_SBIN_DIR": SHIMS,
        "HOLDFAST_PYTHON": sys.executable,
        "OCF_ROOT": "/usr/lib/ocf",
        "OCF_RA_VERSION_MAJOR": "1",
        "OCF_RA_VERSION_MINOR": "1",
        "OCF_RESOURCE_INSTANCE": name,
        "OCF_RESOURCE_TYPE": os.path.basename(agent),
        "OCF_RESOURCE_PROVIDER": os.path.basename(os.path.dirname(agent)),
        "OCF_EXIT_REASON_PREFIX": REASON.decode(),
        "OCF_CHECK_LEVEL": ours["HOLDFAST_OCF_DEPTH"] if action == "monitor" else "0",
        "OCF_RESKEY_CRM_meta_interval": str(round(interval * 1000)),
        "OCF_RESKEY_CRM_meta_timeout": str(round(timeout * 1000)),
        "OCF_RESKEY_CRM_meta_on_node": ours["HOLDFAST_NODE"],
        "OCF_RESKEY_crm_feature_set": "3.16.0",
        **{f"OCF_RESKEY_{key.replace('-', '_')}": value for key, value in parameters.items()},
    }


def reason(output: bytes) -> str:
    """The last reason that an agent gave."""
    given = [line for line in output.splitlines() if line.startswith(REASON)]
    return given[-1][len(REASON) :].decode(errors="replace").strip() if given else ""


def _logged(command: list[str], variables: dict[str, str]) -> tuple[int, bytes]:
    """Exit code and the end of its output. What it starts keeps our log, which never blocks."""
    began = os.lseek(2, 0, os.SEEK_END)
    code = subprocess.call(command, env=variables, stdout=2)
    with open("/proc/self/fd/2", "rb") as file:
        size = os.fstat(2).st_size
        file.seek(max(began if began <= size else 0, size - MAX_READ))  # a full log is cut
        return code, file.read(MAX_READ)


def _piped(command: list[str], variables: dict[str, str]) -> tuple[int, bytes]:
    """The same without a log, in bounded memory. A child that keeps the pipe is not waited for."""
    ours, theirs = os.pipe()
    agent = subprocess.Popen(command, env=variables, stdout=theirs, stderr=theirs)
    ended, running = os.pipe()

    def wait() -> None:  # not every build of Python has pidfds
        agent.wait()
        os.close(running)

    threading.Thread(target=wait, daemon=True).start()
    output = b""
    while True:
        code = agent.returncode
        ready, _, _ = select.select([ended, ours], [], [])
        if ours in ready:
            output = (output + os.read(ours, MAX_READ))[-MAX_READ:]
        if code is not None:  # since before that read, so nothing is left
            os.write(1, output[-4096:])
            return code, output


def _publish(text: str) -> None:
    os.write(1, REASON + text.encode(errors="replace") + b"\n")


def main(action: str) -> int:
    """Run it, and end our output with its reason."""
    if os.access("/run", os.W_OK):  # without root, agents that keep nothing there still work
        os.makedirs("/run/resource-agents", mode=0o1755, exist_ok=True)
    run = _logged if stat.S_ISREG(os.fstat(2).st_mode) else _piped
    command = [os.environ["HOLDFAST_OCF_AGENT"], action]
    try:
        code, output = run(command, environment(action))
    except OSError as error:
        _publish(f"{command[0]}: {error.strerror}")
        return 127
    if output and not output.endswith(b"\n"):
        os.write(1, b"\n")
    why = reason(output)[:MAX_REASON]
    if code and not why:
        log = f"{os.environ['HOLDFAST_GROUP']} {os.environ['HOLDFAST_RESOURCE']}"
        why = "no reason was given" + (f"; see `holdfast logs {log}`" if output.strip() else "")
    if why:
        _publish(f"{why} (the agent's exit code is {code})")
    return _MONITOR.get(code, code) if action == "monitor" else code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
