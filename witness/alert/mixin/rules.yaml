# Recording rules of Quorate; docs/metrics.md. Every witness exports the whole state, and one that is cut off an old one:
# these take the leader's word, so that each thing is there once. What a plan or a window explains is left out.
groups:
  - name: quorate-rules
    rules:
      - record: kind:quorate_condition:leader
        expr: max by (job, kind, severity, subject, cluster, tier) (quorate_condition{held="false"} and on (job, instance) quorate_node_leader == 1)
      - record: cluster:quorate_cluster_health:leader
        expr: max by (job, cluster) (quorate_cluster_health and on (job, instance) quorate_node_leader == 1)
      - record: check:quorate_check_success:avg
        expr: avg by (job, check, cluster) (quorate_check_success)
