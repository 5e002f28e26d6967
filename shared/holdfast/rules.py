"""Every rule that an event or a reply can name, with one sentence for operators.

To find the code of the rule `owner_proven_dead`, search for `Rule.OWNER_PROVEN_DEAD`. The values
are published and never change. Fields that carry one stay `str`, so that a reader accepts the rules
of a later version. docs/rules.md is generated from this file.
"""

from enum import StrEnum


class Rule(StrEnum):
    """Why Holdfast acted, or did not. The sentence below each member is what operators read."""

    # Starting a group
    START_STOPPED = "start_stopped"
    """A group that runs nowhere starts on the best node that may run it, if there is one."""
    REQUIRES = "requires"
    """The group does not start until every group that it `requires` is active."""
    RUNS_SOMEWHERE = "runs_somewhere"
    """The group does not start while a live node other than its owner may still run it."""
    LEFT_RUNNING = "left_running"
    """A new group does not start while its resources still run as part of another group."""
    NOT_ADMITTED = "not_admitted"
    """A new group does not start, because with it the cluster could not survive a node's loss."""
    TRIED_AGAIN = "tried_again"
    """A group that failed on every node is started again, after a pause that grows each time."""

    # A host is lost, reboots or shuts down
    OWNER_PROVEN_DEAD = "owner_proven_dead"
    """The owner is proven to be off, so its group fails over."""
    OWNER_SILENT_PAST_TTL = "owner_silent_past_ttl"
    """The owner is silent for longer than its lease, so it is fenced and the group fails over."""
    HANDS_SILENT = "hands_silent"
    """The group stays: only recovery on its owner is silent, and nothing has ended that host."""
    OWNER_BOOTING = "owner_booting"
    """The group waits for an owner that is booting, or may be after a shared power failure."""
    OWNER_REBOOTED = "owner_rebooted"
    """The owner has rebooted and confirms that the group is stopped there, so it starts again."""
    REBOOT_UNCONFIRMED = "reboot_unconfirmed"
    """The owner has rebooted but does not report the group stopped, so it is ordered to stop it."""
    OWNER_LEAVES = "owner_leaves"
    """The owner shuts down cleanly, so the group migrates or starts elsewhere without fencing."""

    # Fencing
    FENCE_UNPROVEN = "fence_unproven"
    """The group waits, because nothing has proven that its silent owner is off."""
    OWNER_CAME_BACK = "owner_came_back"
    """The silent owner is heard again in the same boot, so its fencing is cancelled."""
    NOTHING_TO_GAIN = "nothing_to_gain"
    """The owner is not switched off, because no other node could run any of its groups."""
    MASS_FENCING = "mass_fencing"
    """The owner is not switched off, because more than `fence_limit` nodes would then be off."""

    # A group fails on a live host
    FAILED_AT_OWNER = "failed_at_owner"
    """Recovery on the owner gave up on the group, so it is stopped there and started elsewhere."""
    NO_OTHER_NODE = "no_other_node"
    """The group failed on its owner and stays there, because no other node may run it."""
    OWNER_STOPPED_IT = "owner_stopped_it"
    """The owner stopped the group without an order, as when its lease ends, so it starts again."""
    OWNER_LOST_TRACK = "owner_lost_track"
    """The owner reports the group at an outdated epoch, so it is stopped and started again."""
    VOLUME_UNSERVED = "volume_unserved"
    """The owner cannot use a volume of the group, so the group moves to a node that can, if any."""
    STOP_FAILED = "stop_failed"
    """A stop failed, so the group starts nowhere else until it is proven to have ended."""
    STOP_FAILED_THERE = "stop_failed_there"
    """The owner still cannot stop the group, and is fenced now that its groups can all move."""
    OWNER_RUNS_IT_STILL = "owner_runs_it_still"
    """A stop had no effect and the group is healthy, so it counts as active on its owner again."""

    # The service that a group follows fails
    INSTANCE_FAILED = "instance_failed"
    """The owner's instance of the service that the group `follows` has failed, so it moves."""
    NO_HEALTHY_INSTANCE = "no_healthy_instance"
    """The group stays with a failed instance, until that or another node's instance works."""

    # A group still serves, but its host is failing or a neighbour starves it
    HOST_FAILING = "host_failing"
    """The owner's hardware, storage or hypervisor is failing, so the group is switched over."""
    NOISY_NEIGHBOUR = "noisy_neighbour"
    """A neighbour has made checks time out for long, so the group moves to a calmer host."""
    NO_SOUND_HOST = "no_sound_host"
    """The group stays on a failing or busy host, because no other host is known to be better."""
    PRECAUTION_TRIED = "precaution_tried"
    """The group stays on a failing or busy host: its move has failed, or an operator chose it."""

    # Local recovery
    RESTART_RESOURCE = "restart_resource"
    """A resource failed, and is restarted on the same node."""
    PLANNED_RESTART = "planned_restart"
    """`protect --move-data` or `unprotect` restarts a service in order to move its folders."""
    ATTEMPTS_USED_UP = "attempts_used_up"
    """A resource has used up its restart `attempts`, so the decider takes over."""
    RECOVERY_DISABLED = "recovery_disabled"
    """A resource with `attempts = 0` failed, so the decider takes over at once."""
    START_TOO_SLOW = "start_too_slow"
    """A restarted resource did not start in time, so the decider takes over."""

    # A guest hangs, or a service in it fails
    RESET_HUNG_GUEST = "reset_hung_guest"
    """A guest hangs, so it is switched off after a screenshot, and started again."""
    REBOOT_GUEST = "reboot_guest"
    """Restarts did not restore a service in a guest, so the guest is shut down and started."""
    RESET_GUEST = "reset_guest"
    """A reboot did not restore a service in a guest, so the guest is reset after a screenshot."""
    MOVE_GUEST = "move_guest"
    """A reset did not restore a service in a guest, so the decider moves the group, once."""
    STOP_TRYING = "stop_trying"
    """The move did not restore a service in a guest: the guest keeps running, and a person acts."""

    # Policies
    FAILBACK = "failback"
    """A node that the group prefers has been healthy for `failback_after`, so it moves back."""
    MISPLACED = "misplaced"
    """The group breaks its `apart_from` or `together_with`, so it moves if a node may run it."""
    MOVE_BLOCKED = "move_blocked"
    """A failback or a misplaced group waits, because data would stay or a rehearsal has failed."""
    DISABLED = "disabled"
    """The group has `enabled = false`, so it is stopped unless a running group requires it."""
    IN_MAINTENANCE = "in_maintenance"
    """Another rule would act, but the group, its owner or the cluster is in maintenance."""
    RESUMED_IN_MAINTENANCE = "resumed_in_maintenance"
    """A lost lease or a reboot stopped a group in maintenance, so it starts again on that node."""
    REPORT_ONLY = "report_only"
    """The group would move because of a fault, but `report_only` names the cause."""
    MOVED_TOO_OFTEN = "moved_too_often"
    """The group has used up `max_moves`: it stays if healthy, and is quarantined if it failed."""
    IN_QUARANTINE = "in_quarantine"
    """The group is in quarantine: it stays if healthy, and is retried after a pause if down."""

    # Requests of operators
    OPERATOR_START = "operator_start"
    """An operator ran `holdfast start`."""
    OPERATOR_STOP = "operator_stop"
    """An operator ran `holdfast stop`; the group stays down until an operator starts it."""
    OPERATOR_SWITCHOVER = "operator_switchover"
    """An operator asked for the group to move to another node now."""
    SCHEDULED_SWITCHOVER = "scheduled_switchover"
    """A switchover that an operator scheduled is due, or could not begin in time."""
    OPERATOR_CONFIRM = "operator_confirm"
    """An operator's `holdfast fence confirm` is refused, for example because the node is alive."""
    OPERATOR_ALLOW = "operator_allow"
    """An operator's `holdfast fence allow` is refused, for example because no fencing waits."""

    # Ownership records and the cluster file
    RECORD_NOT_STORED = "record_not_stored"
    """A decision has no effect yet, because the group's ownership record cannot be written."""
    RECORD_REBUILT = "record_rebuilt"
    """The ownership record was outdated or missing, and is rebuilt from the nodes' reports."""
    RECORD_LOST = "record_lost"
    """The ownership record is outdated or missing, and the nodes' reports cannot replace it."""
    BUCKETS_LOST = "buckets_lost"
    """The store of the ownership records is lost, so nothing is decided until an operator acts."""
    UNKNOWN_OWNER = "unknown_owner"
    """The group is left alone, because its owner is no longer in the cluster file."""
    UNMANAGED_AT_OWNER = "unmanaged_at_owner"
    """Recovery on the owner does not know the group, so the end of its lease would not stop it."""


OPERATOR_RULES = frozenset(rule for rule in Rule if rule.startswith("operator_"))
"""The rules that answer an operator's request at once."""
