// Package adoption tests `witnessctl cluster adopt` for running MariaDB and Redis pairs. It follows
// docs/adopt-pair.md on hosts with systemd, ssh, and the stock configuration files of the packages.
package adoption
