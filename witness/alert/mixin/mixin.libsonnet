// The monitoring mixin for Quorate. It requires jsonnet 0.18 or later. See docs/guides/monitoring.md.
{
  _config+:: {
    quorate+: {
      job: 'quorate',
      runbooks: 'https://witness.example.com:8443/v1/runbooks/',
      conditions: true,  // Set this to false if the witnesses have a receiver that pages
    },
  },

  local config = self._config.quorate,
  local groups(text) =
    local job = std.strReplace(text, 'job="quorate"', 'job="%s"' % config.job);
    std.parseYaml(std.strReplace(job, 'https://witness.example.com:8443/v1/runbooks/', config.runbooks)).groups,

  prometheusRules+:: { groups+: groups(importstr 'rules.yaml') },
  prometheusAlerts+:: { groups+: groups(importstr 'alerts.yaml') + if config.conditions then groups(importstr 'conditions.yaml') else [] },
  grafanaDashboards+:: {
    'quorate-clusters.json': import 'dashboards/clusters.json',
    'quorate-witnesses.json': import 'dashboards/witnesses.json',
  },
}
