"""service.py HOST PORT FOLDER: a web service whose answers take 150 ms of processor time.

A file in FOLDER changes how it behaves: `errors`, `miss` (one answer is late), `overload`, `leak`,
`spin` (it never answers again).
"""

import http.server
import multiprocessing
import os
import sys
import threading
import time
from pathlib import Path

WORKERS = 24


def work(orders):
    while (orders / "overload").exists():
        compute(0.05)


def spin():
    for _ in range(3):
        os.fork()
    while True:
        pass


def leak():
    kept = []
    while True:
        kept.append(b"x" * 2**20)


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        pass


def main(host, port, orders):
    class Page(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if (orders / "miss").exists():
                (orders / "miss").unlink()
                time.sleep(3)
            if (orders / "overload").exists() and not multiprocessing.active_children():
                for _ in range(WORKERS):
                    multiprocessing.Process(target=work, args=[orders]).start()
            if (orders / "spin").exists():
                (orders / "spin").unlink()
                spin()
            if (orders / "leak").exists():
                (orders / "leak").unlink()
                threading.Thread(target=leak).start()
            compute(0.15)
            self.send_response(500 if (orders / "errors").exists() else 200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_):
            pass

    (orders / "errors").unlink(missing_ok=True)  # a restart cures them
    (orders / "pid").write_text(str(os.getpid()))
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
    http.server.HTTPServer((host, port), Page).serve_forever()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), Path(sys.argv[3]))
