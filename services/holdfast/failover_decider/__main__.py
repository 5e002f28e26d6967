from holdfast.failover_decider.service import main
from holdfast.failover_decider.shell import rescues
from holdfast.service import run

if __name__ == "__main__":
    run("failover_decider", main, rescued=rescues.main)
