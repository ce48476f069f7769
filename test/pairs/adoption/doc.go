// Package adoption tests `witnessctl cluster adopt` for running MariaDB and Redis pairs. It follows
// docs/guides/mariadb.md and docs/guides/redis.md on hosts with systemd, ssh, and the stock
// configuration files of the packages.
package adoption
