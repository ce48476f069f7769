receivers:
  - name: alertmanager
    driver: alertmanager
    settings:
      url: http://am1.example.com:9093, http://am2.example.com:9093   # every instance, not a load balancer

  - name: pager
    driver: pagerduty
    min_severity: critical
    settings:
      token: 0123456789abcdef0123456789abcdef   # the integration key for the Events API v2
      # url: https://events.eu.pagerduty.com/v2/enqueue   # for accounts in the EU

  - name: slack
    driver: slack
    settings:
      secret: https://hooks.slack.com/services/T000/B000/XXXX   # the URL of an incoming webhook

  - name: teams
    driver: teams
    settings:
      secret: https://example.logic.azure.com/workflows/XXXX    # the URL of a Teams workflow

  - name: phone
    driver: ntfy
    settings:
      url: https://ntfy.example.com/ops   # ends with the topic
      token: tk_example                   # omit if the server needs no login

  - name: mail
    driver: email
    settings:
      url: smtp://mail.example.com:587
      from: Quorate <quorate@example.com>
      to: ops@example.com, dba@example.com
      user: quorate
      password: change-me

  - name: tickets
    driver: webhook
    settings:
      url: https://hooks.example.com/quorate
      secret: whsec_ZXhhbXBsZS1rZXktZG8tbm90LXVzZS0x   # create with: echo whsec_$(openssl rand -base64 32)
