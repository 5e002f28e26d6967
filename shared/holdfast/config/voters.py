"""What a cluster file promises too much about its voters. Pure."""

from holdfast.config.model import ClusterFile

MAX_REPLICAS = 5
"""How many places can keep a stream: the most that JetStream has."""


def weaknesses(cluster: ClusterFile) -> list[str]:
    """One sentence each; none when the records outlive whatever loss the votes outlive."""
    voters = len(cluster.cluster.voters)
    if voters <= MAX_REPLICAS:
        return []
    borne = MAX_REPLICAS // 2
    return [
        f"the loss of {borne + 1} of {voters} voters may stop every failover: NATS keeps the "
        f"records at {MAX_REPLICAS} of them at most; {MAX_REPLICAS} voters survive every loss of "
        f"{borne}, and agree sooner"
    ]
