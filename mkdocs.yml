# `make docs` builds the manual into site/, and `make docs-serve` shows it. Paths are the repository's:
# see the hooks. A broken link or anchor fails the build, as does a page that the navigation lacks.
site_name: Holdfast
strict: true
use_directory_urls: false
hooks: [docs/generate/site/hooks.py]
extra_css: [docs/generate/site/manual.css]
extra_javascript: [docs/generate/site/search.js]
watch: [README.md, CHANGELOG.md, CONTRIBUTING.md, shared/holdfast/kinds]
theme:
  name: readthedocs
  highlightjs: false # it would be loaded from another host
  navigation_depth: 3
markdown_extensions:
  - toc: { permalink: true }
plugins:
  - search: { separator: '[\s\-/=]+', min_search_length: 2 }
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

nav:
  - Overview: README.md
  - Guide:
      - docs/concepts.md
      - Getting started: docs/getting-started.md
      - docs/install.md
      - Fencing: docs/fencing.md
      - docs/notifications.md
      - docs/protect.md
      - docs/protected-services.md
      - docs/protect-guest.md
      - On every node: docs/follow.md
      - docs/migrating.md
      - Storage: docs/storage.md
      - docs/operate.md
      - docs/rehearse.md
      - docs/backup.md
      - docs/upgrading.md
      - docs/disaster.md
  - Troubleshooting:
      - By symptom: docs/failures.md
      - Storage and backups: docs/failures-storage.md
      - Doctor and bug reports: docs/doctor.md
  - Reference:
      - docs/commands.md
      - docs/configuration.md
      - Installation:
          - docs/requirements.md
          - docs/packages.md
          - docs/containers.md
          - docs/compose.md
          - docs/manual-setup.md
          - Virtual nodes: docs/virtual-nodes.md
          - In a cloud: docs/cloud.md
          - docs/uninstall.md
      - Services:
          - docs/applications.md
          - Finding their data: docs/protect-data.md
          - Resources: docs/resources.md
          - Policies: docs/policies.md
          - Examples: docs/examples/README.md
      - Kinds:
          - address: shared/holdfast/kinds/address/README.md
          - command: shared/holdfast/kinds/command/README.md
          - container: shared/holdfast/kinds/container/README.md
          - filesystem: shared/holdfast/kinds/filesystem/README.md
          - folders: shared/holdfast/kinds/folders/README.md
          - guest_service: shared/holdfast/kinds/guest_service/README.md
          - ocf: shared/holdfast/kinds/ocf/README.md
          - process: shared/holdfast/kinds/process/README.md
          - systemd: shared/holdfast/kinds/systemd/README.md
          - vm: shared/holdfast/kinds/vm/README.md
          - volume: shared/holdfast/kinds/volume/README.md
      - Storage:
          - docs/volumes.md
          - A second site: docs/second-site.md
          - DRBD: docs/drbd.md
          - SAN: docs/shared-storage.md
          - NAS: docs/nas.md
      - Monitoring:
          - docs/status.md
          - docs/health.md
          - docs/web.md
          - docs/channels.md
          - docs/fence-agents.md
          - docs/rules.md
          - docs/probes.md
          - docs/causes.md
      - The cluster:
          - docs/networks.md
          - docs/firewall.md
          - Voters: docs/voters.md
          - A light witness: docs/witness.md
          - Tuning: docs/tuning.md
          - docs/security.md
          - docs/keys.md
      - Integration:
          - docs/scripts.md
          - docs/subscribe.md
          - docs/events.md
          - docs/metrics.md
          - docs/traces.md
          - docs/own-kind.md
      - CHANGELOG.md
  - Design:
      - docs/architecture.md
      - docs/design/invariants.md
      - docs/design/leases.md
      - docs/design/failover.md
      - docs/design/writes.md
      - docs/design/resync.md
      - Contracts: docs/design/contracts.md
      - docs/design/signed-requests.md
      - docs/design/trust.md
      - docs/design/timing.md
      - docs/design/observation.md
      - docs/design/volumes.md
      - docs/design/kinds.md
      - Finding data: docs/design/data-search.md
      - docs/design/virtual-fencing.md
      - docs/design/disk-space.md
      - docs/design/packaging.md
      - docs/design/protect.md
      - docs/design/rehearsals.md
      - docs/design/images.md
      - docs/design/disaster.md
      - Services:
          - console: services/holdfast/console/DESIGN.md
          - failover_decider: services/holdfast/failover_decider/DESIGN.md
          - recovery: services/holdfast/recovery/DESIGN.md
          - monitor: services/holdfast/monitor/DESIGN.md
          - notifier: services/holdfast/notifier/DESIGN.md
          - web: services/holdfast/web/DESIGN.md
          - storage_replication: services/holdfast/storage_replication/DESIGN.md
          - Its engine: services/holdfast/storage_replication/engine/DESIGN.md
          - Its NBD server: services/holdfast/storage_replication/nbd/DESIGN.md
          - fence_host: services/holdfast/fence_host/DESIGN.md
          - ledger: services/holdfast/ledger/DESIGN.md
      - Evidence:
          - docs/evidence/simulation.md
          - docs/evidence/simulation-figures.md
          - docs/evidence/network-soak.md
          - docs/evidence/far-witness.md
          - docs/evidence/volumes-proof.md
          - Drills: docs/evidence/drills.md
          - docs/evidence/year.md
          - docs/evidence/applications.md
          - docs/evidence/first-attempts.md
          - docs/evidence/rehearsals.md
          - docs/evidence/causes.md
      - Benchmarks:
          - Failover: docs/benchmarks/failover.md
          - docs/benchmarks/examples.md
          - Cost of a volume: docs/benchmarks/cost.md
          - A distant copy: docs/benchmarks/distant.md
          - Storage drivers: docs/benchmarks/drivers.md
          - Volumes: docs/benchmarks/volumes.md
          - docs/benchmarks/data-path.md
          - Exports: docs/benchmarks/views.md
          - Failover during a rehearsal: docs/benchmarks/rehearsal.md
          - Pause of a live migration: docs/benchmarks/migration.md
          - Observing a service: docs/benchmarks/observer.md
          - Idle cost: docs/benchmarks/idle.md
          - Growth: docs/benchmarks/growth.md
      - Contributing:
          - The code and its tests: CONTRIBUTING.md
          - SECURITY.md
          - tests/simulation/scenarios/README.md
          - tests/simulation/README.md
          - tests/simulation/model/README.md
          - tests/system/apps/README.md
          - tests/hosts/README.md
          - tests/system/guide/README.md
          - tests/system/disasters/README.md
          - tests/system/storage/README.md
          - tests/system/guests/README.md
          - tests/system/packages/README.md
          - tests/system/whole/README.md
          - tests/system/stock/README.md
          - tests/released/README.md
          - Running benchmarks: tests/benchmarks/README.md
