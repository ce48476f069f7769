quorate_witnesses:
  hosts:
    w1: {ansible_host: 10.0.1.11, quorate_site: north}
    w2: {ansible_host: 10.0.2.11, quorate_site: south}
    w3: {ansible_host: 10.0.3.11, quorate_site: west}
all:
  vars:
    ansible_user: root
