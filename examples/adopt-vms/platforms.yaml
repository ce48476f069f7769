devices:
  - name: pve
    driver: proxmox
    settings:
      url: https://10.0.1.151, https://10.0.2.151, https://10.0.3.151
      ca_file: /etc/quorate/pve-root-ca.pem
      token_id: quorate@pve!fence
      token: change-me
