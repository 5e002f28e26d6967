"""The machine's watchdog: Linux' device, or the socket of a simulated one.

A device counts down and resets the machine, unless it is petted or closed with the magic `V`. The
simulated one (`holdfast.fence_host.watchdog`) takes the same three commands over a socket, and
kills the processes of a host that is simulated as a session.
"""

import contextlib
import errno
import fcntl
import os
import socket
import stat
import struct
from pathlib import Path

from holdfast.errors import HoldfastError

GET_SUPPORT = 0x80285700
SET_OPTIONS = 0x80045704
KEEP_ALIVE = 0x80045705
SET_TIMEOUT = 0xC0045706
GET_TIMEOUT = 0x80045707
"""ioctl numbers of linux/watchdog.h; a test compares them with the header."""
CAN_SET_TIMEOUT, CAN_CLOSE = 0x0080, 0x0100
STOP, START = 0x0001, 0x0002
_INT = struct.Struct("i")
_INFO = struct.Struct("II32s")
_UNKNOWN = (errno.ENOTTY, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS)
_LOAD = "load its driver (softdog, if the machine has none); is another program using it?"
_NOWAYOUT = "load its driver with nowayout=0"
ANSWER_WITHIN = 0.2
"""Seconds for the simulated device, a process on this machine, to answer a pet."""
SWITCH_WITHIN = 3.0
"""The same for arming and disarming, which are rare and are not repeated a moment later."""


class WatchdogError(HoldfastError):
    """The watchdog cannot be armed, petted or disarmed."""


class Unstoppable(WatchdogError):
    """It counts and cannot be disarmed: the node is reset unless it is petted from now on."""


def device(path: str) -> KernelWatchdog | SocketWatchdog:
    """The device at a path. What is wrong with it shows when it is armed."""
    try:
        simulated = stat.S_ISSOCK(os.stat(path).st_mode)
    except OSError:
        simulated = False
    return SocketWatchdog(path) if simulated else KernelWatchdog(path)


def counts(path: str) -> bool:
    """Return whether the kernel shows that some program has started the watchdog."""
    return _attribute(path, "state") == "active"


def _attribute(path: str, attribute: str) -> str:
    name = Path(path).resolve().name
    name = "watchdog0" if name == "watchdog" else name  # sysfs has no entry for the alias
    try:
        return Path("/sys/class/watchdog", name, attribute).read_text().strip()
    except OSError:
        return ""


class KernelWatchdog:
    """A character device of Linux' watchdog interface."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._file = -1
        self._usual = self._in_force = self.shorter = 0

    def open(self, timeout: int, *, idle: bool) -> int:
        """Arm the watchdog for at most `timeout` seconds, and return how many the driver granted.

        With `idle` nothing runs here, so it stops counting for a moment, to show that it can.
        After a WatchdogError other than Unstoppable, this call has not armed it.
        """
        try:
            if not stat.S_ISCHR(os.stat(self._path).st_mode):
                problem = "neither a character device nor a socket"
                raise WatchdogError(problem, place=self._path, cure="name the watchdog device")
            self._refuse_nowayout()
            self._file = os.open(self._path, os.O_WRONLY | os.O_CLOEXEC)
        except OSError as error:
            raise WatchdogError(_reason(error), place=self._path, cure=_LOAD) from error
        try:
            # A driver may round a time-out up, and setting one feeds the watchdog. So the shorter
            # one is tried now, while the lease outlasts whatever comes of it.
            self.shorter = 0
            with contextlib.suppress(WatchdogError, OSError):
                self.shorter = self._set(max(1, timeout // 2))
            granted = self._usual = self._in_force = self._set(timeout)
            self._take_back_the_magic()
            if idle:
                self._stop()
                self._start()
        except Unstoppable:
            raise
        except WatchdogError:
            self.close()
            raise
        except OSError as error:
            self.close()
            problem = f"no watchdog: {_reason(error)}"
            raise WatchdogError(problem, place=self._path, cure=_LOAD) from error
        return granted

    def pet(self, *, shorter: bool = False) -> None:
        """Restart the countdown, with the usual or the shorter time-out. Raises WatchdogError."""
        timeout = self.shorter if shorter else self._usual
        try:
            if timeout != self._in_force:
                fcntl.ioctl(self._file, SET_TIMEOUT, _INT.pack(timeout))
                self._in_force = timeout
            fcntl.ioctl(self._file, KEEP_ALIVE, bytes(_INT.size))
        except OSError as error:
            cure = "look at the kernel's log; this node resets itself unless it can be fed again"
            raise WatchdogError(_reason(error), place=self._path, cure=cure) from error

    def close(self) -> None:
        """Disarm it. Raises Unstoppable, and then it counts on and is still open, to be petted."""
        self._stop()
        try:
            os.write(self._file, b"V")
        except OSError as error:
            raise self._unstoppable(
                f"it does not take the magic close: {_reason(error)}"
            ) from error
        file, self._file = self._file, -1
        os.close(file)

    def _set(self, timeout: int) -> int:
        info = fcntl.ioctl(self._file, GET_SUPPORT, bytes(_INFO.size))
        options, _, _ = _INFO.unpack(info)
        lacking = [
            what
            for flag, what in ((CAN_SET_TIMEOUT, "set its time-out"), (CAN_CLOSE, "magic close"))
            if not options & flag
        ]
        if lacking:
            cure = "use another driver: one without these lets a node outlive its lease"
            raise WatchdogError(f"it cannot {', '.join(lacking)}", place=self._path, cure=cure)
        fcntl.ioctl(self._file, SET_TIMEOUT, _INT.pack(timeout))
        # Asked again, because not every driver says it in the answer to what was asked of it.
        (granted,) = _INT.unpack(fcntl.ioctl(self._file, GET_TIMEOUT, bytes(_INT.size)))
        if not 0 < granted <= timeout:
            cure = "choose a profile with a longer ttl, or another driver"
            problem = f"it takes {granted} s, and the lease leaves {timeout} s"
            raise WatchdogError(problem, place=self._path, cure=cure)
        return int(granted)

    def _take_back_the_magic(self) -> None:
        """Forget the `V` of an earlier disarming: any other letter does.

        Linux keeps it when the watchdog was stopped before it was closed; should this process then
        die, the kernel would stop the watchdog instead of letting it count on.
        """
        os.write(self._file, b"k")

    def _refuse_nowayout(self) -> None:
        """A watchdog that cannot be disarmed would reset a node that has nothing to do.

        Seen before it is opened, and so set going, where the kernel shows it (WATCHDOG_SYSFS).
        """
        if _attribute(self._path, "nowayout") == "1":
            raise WatchdogError("nowayout is set", place=self._path, cure=_NOWAYOUT)

    def _stop(self) -> None:
        """No more counting. A driver that does not know the ioctl has the magic close alone."""
        try:
            fcntl.ioctl(self._file, SET_OPTIONS, _INT.pack(STOP))
        except OSError as error:
            if error.errno in _UNKNOWN:
                return
            nowayout = error.errno == errno.EBUSY
            problem = "nowayout is set" if nowayout else f"it does not stop: {_reason(error)}"
            raise self._unstoppable(problem) from error

    def _start(self) -> None:
        try:
            fcntl.ioctl(self._file, SET_OPTIONS, _INT.pack(START))
        except OSError as error:
            if error.errno not in _UNKNOWN:
                raise

    def _unstoppable(self, problem: str) -> Unstoppable:
        cure = f"{_NOWAYOUT}; until then this node resets itself when recovery ends"
        return Unstoppable(problem, place=self._path, cure=cure)


class SocketWatchdog:
    """A simulated watchdog: one command, one answer."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._socket: socket.socket | None = None
        self._unanswered = 0
        self._usual = self._in_force = self.shorter = 0

    def open(self, timeout: int, *, idle: bool) -> int:
        """Arm it; it grants what it is asked for. Raises WatchdogError."""
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._socket.settimeout(ANSWER_WITHIN)
        self._unanswered = 0
        try:
            self._socket.connect(self._path)
            self._send(f"T{timeout}".encode(), SWITCH_WITHIN)
        except OSError, WatchdogError:
            self._socket.close()
            self._socket = None
            raise self._failed("is not there, or not free") from None
        self._usual = self._in_force = timeout
        self.shorter = timeout // 2
        return timeout

    def pet(self, *, shorter: bool = False) -> None:
        """Restart the countdown, with the usual or the shorter time-out. Raises WatchdogError."""
        timeout = self.shorter if shorter else self._usual
        command = b"K" if timeout == self._in_force else f"T{timeout}".encode()
        self._in_force = 0  # unknown without an answer
        self._send(command, ANSWER_WITHIN)
        self._in_force = timeout

    def close(self) -> None:
        """Disarm it. Raises WatchdogError."""
        try:
            self._send(b"V", SWITCH_WITHIN)
        finally:
            if self._socket is not None:
                self._socket.close()
            self._socket = None

    def _send(self, command: bytes, within: float) -> None:
        try:
            if self._socket is None:
                raise self._failed("is not open")
            self._socket.settimeout(within)
            self._socket.sendall(command)
            self._unanswered += 1
            while self._unanswered:  # the late answers to earlier pets come first
                answer = self._socket.recv(16)
                self._unanswered -= 1
        except OSError as error:
            raise self._failed(_reason(error)) from error
        if answer != b"ok":
            raise self._failed("refuses")

    def _failed(self, problem: str) -> WatchdogError:
        cure = "start it: python -m holdfast.fence_host.watchdog"
        return WatchdogError(f"the simulated watchdog {problem}", place=self._path, cure=cure)


def _reason(error: OSError) -> str:
    return error.strerror or str(error)
