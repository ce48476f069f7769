# Recording rules for Quorate. See docs/guides/monitoring.md.
# Every witness exports the whole state, and a witness that is isolated exports an old state.
# These rules choose the witnesses whose metrics are used, and must return data while there is no leader.
# Keep each expression on one line, because jsonnet 0.18 cannot read multi-line YAML strings.
groups:
  - name: quorate-rules
    rules:
      # The value is 1 if any witness is in contact with a quorum, and 0 otherwise.
      - record: job:quorate_witness_cluster_health:quorum
        expr: min by (job) (quorate_witness_cluster_health) < bool 7
      # This rule selects the witnesses whose metrics are used: the leader, or else those in contact with a quorum,
      # or else those with the newest state.
      - record: instance:quorate_raft_is_leader:source
        expr: group by (job, instance) (quorate_raft_is_leader == 1) or on (job) group by (job, instance) (quorate_witness_cluster_health < 7) or on (job) group by (job, instance) (quorate_raft_applied_index == on (job) group_left max by (job) (quorate_raft_applied_index))
      # Conditions that a recovery plan or a maintenance window suppresses are left out.
      - record: kind:quorate_condition:current
        expr: max by (job, kind, severity, subject, cluster, tier) (quorate_condition{suppressed="false"} and on (job, instance) instance:quorate_raft_is_leader:source)
      # Without a quorum, the exported health is out of date. The value 8 means that it is unknown.
      - record: cluster:quorate_cluster_health:current
        expr: 8 * group by (job, cluster) (quorate_cluster_health and on (job) job:quorate_witness_cluster_health:quorum == 0) or max by (job, cluster) (quorate_cluster_health and on (job, instance) instance:quorate_raft_is_leader:source)
      - record: check:quorate_check_success:avg
        expr: avg by (job, check, cluster) (quorate_check_success)
