# `make docs` builds this site with MkDocs 1.4 and Material for MkDocs 8.2, the versions in Debian 12.
site_name: Quorate
site_description: A quorum witness and fencing service for high availability and disaster recovery
site_dir: out/site

theme:
  name: material
  font: false # The site loads nothing from the network.
  features:
    - navigation.top
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/weather-sunny, name: Switch to light mode}

plugins:
  - search

hooks:
  - test/docs/hooks.py

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      # Headings get the same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

nav:
  - Getting started:
      - Index: index.md
      - Overview: getting-started/overview.md
      - Requirements: getting-started/requirements.md
      - Install: getting-started/install.md
      - Tutorial: getting-started/tutorial.md
  - Concepts:
      - concepts/architecture.md
      - concepts/fencing.md
      - concepts/site-failures.md
      - concepts/leases.md
      - concepts/security.md
      - concepts/glossary.md
  - How-to guides:
      - Protect a service:
          - PostgreSQL with Patroni: guides/patroni.md
          - Pacemaker: guides/pacemaker.md
          - Pacemaker with a lease or ticket: guides/pacemaker-tickets.md
          - MariaDB: guides/mariadb.md
          - Galera: guides/galera.md
          - Redis and Valkey: guides/redis.md
          - Operate MariaDB and Redis pairs: guides/database-pairs.md
          - DRBD and storage: guides/storage.md
          - Samba CTDB: guides/samba-ctdb.md
          - Hybrid file service: guides/hybrid-file-service.md
          - GlusterFS and Ceph stretch clusters: guides/stretch-storage.md
          - Custom services: guides/custom-services.md
      - guides/fence-devices.md
      - guides/fence-libvirt.md
      - guides/virtual-machines.md
      - guides/fence-ec2.md
      - guides/failover-between-regions.md
      - guides/fence-proxmox.md
      - guides/fence-vsphere.md
      - guides/adopt-vms.md
      - guides/fence-agents.md
      - guides/ceph-fencing.md
      - Route clients:
          - guides/client-routing.md
          - guides/dns-zones.md
      - Deploy:
          - Appliance: guides/appliance.md
          - Appliance as a VM: guides/appliance-vm.md
          - Containers: guides/containers.md
          - Ansible: guides/ansible.md
          - guides/verify-release.md
      - Operate:
          - guides/access-control.md
          - guides/certificates.md
          - guides/alerts.md
          - guides/web-ui.md
          - guides/monitoring.md
          - Drift between members: guides/drift.md
          - guides/hardware.md
          - guides/recovery-plans.md
          - guides/measuring.md
          - Connection draining: guides/connection-draining.md
          - Agent tasks: guides/agent-tasks.md
          - guides/drills.md
          - Network drills: guides/network-drills.md
          - Business services: guides/services.md
          - What-if analysis: guides/what-if.md
          - guides/service-reports.md
          - guides/data-residency.md
          - guides/change-review.md
          - guides/service-runbooks.md
          - guides/risk-analysis.md
          - guides/maintenance.md
          - guides/replace-witness.md
          - guides/backup.md
  - Troubleshooting:
      - troubleshooting/symptoms.md
      - troubleshooting/runbooks.md
      - troubleshooting/faq.md
  - Reference:
      - Configuration: reference/configuration.md
      - CLI: reference/cli.md
      - reference/http-api.md
      - reference/api-examples.md
      - reference/permissions.md
      - reference/etcd.md
      - reference/sentinel.md
      - reference/metrics.md
      - reference/health.md
      - reference/limits.md
      - reference/support.md
      - reference/compatibility.md
      - reference/release-notes.md
  - Development:
      - dev/architecture.md
      - dev/design.md
      - dev/extending.md
      - dev/style.md
      - dev/testing.md
      - dev/simulator.md
      - dev/soak.md
      - dev/benchmarks.md
      - dev/consensus.md
      - dev/alerts.md
      - dev/appliance.md
      - dev/corosync.md
      - dev/dependencies.md
      - dev/dns.md
      - dev/etcd.md
      - dev/fencing.md
      - dev/galera.md
      - dev/lease-agent.md
      - dev/ctdb.md
      - dev/leases.md
      - dev/recovery.md
      - dev/releases.md
      - dev/routing.md
      - dev/residual-risks.md
      - dev/known-defects.md
      - dev/scaling.md
      - dev/storage.md
      - dev/stretch-storage.md
      - dev/track-record.md
      - dev/web-ui.md
      - dev/witness-lifecycle.md
