zones:
- name: db.example.org
  ns: [{name: w1.example.org.}, {name: w2.example.org., address: 10.0.2.311}]
  records: |
    @       MX    mail
    mail    A     192.0.2.325
    app     CNAM  primary.pg
    _x._tcp SRV   0 0 web
    txt     TXT   "not closed
    very..bad A   192.0.2.1
    www     A     192.0.2.1 192.0.2.2
- name: example.com
  records: |
    @ NS ns1
pools:
- name: web
  zone: db.example.com
  routing_policy: orderd
  targets: [{name: north, addresses: [192.0.2.1000]}]
