from holdfast.monitor.service import main
from holdfast.service import run

run("monitor", main, on_hosts=True)
